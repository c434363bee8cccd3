/** Docker's own clients against `docker-api`, as a project's user, with real guests. */
import { statSync } from "node:fs";
import { expect, test } from "vitest";
import { BOX, DockerUser } from "../support/docker.ts";
import { runSdk } from "../support/npm-clients.ts";
import { useDockerNode } from "./setup/docker-node.ts";
import { runPython } from "../support/python-clients.ts";

const user = new DockerUser();
const { socket, env, attempt, docker, expectFailure } = user;

useDockerNode(user);

test("run passes on input and the exit code, and the log keeps both outputs apart", async () => {
  const outputs = { stdout: "input", stderr: "problem" };
  expect(
    await attempt(
      `run -i --name my_job ${BOX} sh -c`,
      ["cat; echo problem >&2; exit 7"],
      "input\n",
    ),
  ).toMatchObject({ exitCode: 7, ...outputs });
  expect(await attempt("logs my_job")).toMatchObject(outputs);
  expect(await docker("logs -t my_job")).toMatch(/^\d{4}-[\d:T-]+\.\d{9}Z input$/);
  expect(await docker("ps -a -f name=^/my_job$ --format {{.Status}}")).toContain("Exited (7)");
  await expectFailure(`create --name my_job ${BOX}`, 1, "is already in use");
  await expectFailure(`rmi ${BOX}`, 1, "being used");
  await docker("rm", await docker("ps -aq"));
  await expectFailure("stop my_job", 1, "No such container: my_job");
  expect(statSync(socket).mode & 0o777).toBe(0o600);
});

test("serves docker-py: archives with owners, commands and terminals", async () => {
  const script = `
import docker, io, tarfile
box = docker.from_env().containers.run("${BOX}", detach=True, cap_add=["SYS_ADMIN"])
data, entry = io.BytesIO(), tarfile.TarInfo("patch")
entry.uid, entry.gid, entry.mode = 12, 34, 0o640
with tarfile.open(fileobj=data, mode="w:gz") as archive: archive.addfile(entry)
box.put_archive("/tmp", data.getvalue())
print(*box.exec_run("sh -c 'stat -c %u:%g:%a /tmp/patch; echo no >&2; exit 3'", demux=True))
print(box.exec_run("busybox stty size", tty=True).output, box.exec_run("missing").exit_code)
box.remove(force=True)`;
  const stdout = (await runPython(script, [], env)).trimEnd();
  expect(stdout.split("\n")).toEqual([
    String.raw`3 (b'12:34:640\n', b'no\n')`,
    String.raw`b'24 80\r\n' 126`,
  ]);
});

test("serves testcontainers and dockerode: ports, logs, files and a resized terminal", async () => {
  const script = `
import Docker from "dockerode";
import { text } from "node:stream/consumers";
import { GenericContainer, Wait } from "testcontainers";
const site = await new GenericContainer("${BOX}")
  .withCommand(["sh", "-c", "echo ready; exec httpd -f -h /data"])
  .withCopyContentToContainer([{ content: "copied", target: "/data/new.txt" }])
  .withExposedPorts(80)
  .withWaitStrategy(Wait.forAll([Wait.forLogMessage("ready"), Wait.forHttp("/", 80)]))
  .start();
console.log(await (await fetch("http://" + site.getHost() + ":" + site.getMappedPort(80) + "/new.txt")).text());
console.log((await site.exec(["sh", "-c", "exit 5"])).exitCode);
const Cmd = ["sh", "-c", "read line; busybox stty size"];
const exec = await new Docker().getContainer(site.getId()).exec({ Cmd, Tty: true, AttachStdin: true, AttachStdout: true });
const stream = await exec.start({ hijack: true, stdin: true, Tty: true });
await exec.resize({ h: 31, w: 97 });
stream.write("\\n");
console.log((await text(stream)).trim());
await site.stop();`;
  expect(await runSdk(script, { env })).toMatchObject({
    code: 0,
    stdout: "copied\n5\n31 97\n",
    stderr: "",
  });
});
