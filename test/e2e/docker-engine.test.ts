/** Image ids, filters, the use of disk and testcontainers' reaper, with real clients and guests. */
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { execa } from "execa";
import { afterEach, expect, onTestFinished, test } from "vitest";
import { computeDigest } from "../../src/formats/oci/digest.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { runSdk } from "../support/npm-clients.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, env, socket, attempt, docker, expectFailure } = user;
const IDENTITY = "image inspect -f {{.Id}},{{.RootFS.Type}},{{.RootFS.Layers}}";
const digestOf = (name: string) => computeDigest(readFileSync(join(dir, name)));

useDockerNode(user);
afterEach(user.removeAll);

test("a loaded image has dockerd's id, and a built image keeps its id unless it is edited", async () => {
  const original = `${digestOf("image.json")},layers,[${digestOf("layer.tar")}]`;
  expect(await docker(`${IDENTITY} ${BOX}`)).toBe(original);
  await docker(`save -o saved.tar ${BOX}`);
  expect(await docker("rmi", digestOf("image.json").slice(7, 19))).toContain(
    digestOf("image.json"),
  );
  await docker("load -i saved.tar");
  expect(await docker(`${IDENTITY} ${BOX}`)).toBe(original);
  await docker(`tag ${BOX} second`);
  await docker("load -i box.tar");
  const { items } = await user.call("GET", "/images");
  expect(items).toMatchObject([{ names: ["docker.io/library/second:latest", BOX] }]);
  expect(items).not.toHaveProperty("0.identity.unverified");

  // A built image keeps its id here and in another cluster, unless it was edited.
  const { stdout: id } = await attempt("build -q -t made -", [], `FROM ${BOX}\nLABEL word=old`);
  const identity = await docker(`${IDENTITY} made`);
  expect(identity).toMatch(new RegExp(`^${id},layers,\\[sha256:\\w{64}]$`));
  await docker("save -o made.tar made");
  await docker("load -i made.tar");
  expect(await docker(`images -aq --no-trunc -f since=${BOX}`)).toBe(id);

  const [node, other] = [await TestDaemon.make("rootfs"), new DockerUser()];
  onTestFinished(async () => {
    await Promise.all([other.close(), node.remove()]);
  });
  await node.start();
  await other.open(node);
  await other.docker("load -i", join(dir, "made.tar"));
  expect(await other.docker(`${IDENTITY} made`)).toBe(identity);

  const cwd = join(dir, "edited");
  mkdirSync(cwd);
  await execa("tar", ["-xf", "../made.tar"], { cwd });
  writeFileSync(
    join(cwd, "0.json"),
    readFileSync(join(cwd, "0.json"), "utf8").replace("old", "new"),
  );
  await execa("tar", ["-cf", "../edited.tar", "."], { cwd });
  await other.docker("load -i", join(dir, "edited.tar"));
  expect(await other.docker("image inspect -f {{.Id}} made")).toBe(digestOf("edited/0.json"));
});

test("ps filters by age and ports, and system df counts what is in use", async () => {
  await docker(`run -d --name old -p 80 --expose 53/udp -v kept:/data ${BOX}`);
  await docker("create --name young --expose 80", digestOf("image.json"));
  expect(await docker("inspect -f {{.Image}} old")).toBe(digestOf("image.json"));
  const port = /:(\d+)/.exec(await docker("port old 80"))![1]!;
  const expected = {
    "since=old": "young",
    "before=young": "old",
    [`publish=${port}`]: "old",
    "publish=80": "",
    "expose=70-90": "old",
    "expose=53": "",
    "expose=53/udp": "old",
  };
  for (const [filter, name] of Object.entries(expected))
    expect(await docker(`ps -a --format {{.Names}} -f ${filter}`), filter).toBe(name);
  await expectFailure("ps -f since=nobody", 1, "No such container");
  await expectFailure("ps -f publish=1:2", 1, "invalid port filter");
  expect(await docker("system df")).toMatch(
    /Images +\d +1 +[1-9].*\nContainers +2 +1 +[1-9].*\nLocal Volumes +1 +1 +[1-9]/,
  );
  expect(await docker("system df -v")).toMatch(/^kept +1 /m);
});

test("testcontainers runs with its defaults, and what a killed test leaves is removed", async () => {
  const script = `
import Docker from "dockerode";
import { text } from "node:stream/consumers";
import { GenericContainer, Network } from "testcontainers";
const box = await new GenericContainer("${BOX}").withNetwork(await new Network().start()).start();
const docker = new Docker();
await docker.createVolume({ name: "left", labels: box.getLabels() });
await docker.createVolume({ name: "unrelated" });
const exec = await docker.getContainer(box.getId()).exec({ cmd: ["busybox", "id", "-u"], user: "70", attachstdout: true });
console.log((await text(await exec.start({ tty: true }))).trim(), (await docker.listContainers()).length);
process.kill(process.pid, "SIGKILL");`;
  expect(await runSdk(script, { env })).toEqual({ code: "SIGKILL", stdout: "70 2\n", stderr: "" });
  await waitFor("the cleanup", async () => (await docker("volume ls -q")) === "unrelated");
  expect(await docker("ps -aq")).toBe("");
  expect(await docker("network ls -q -f type=custom")).toBe("");
});

test("a reaper takes only label filters, and spares what is older than itself", async () => {
  const reaper = `run -d --name ryuk -p 8080 -e RYUK_RECONNECTION_TIMEOUT=1h -v ${socket}:/run/docker.sock testcontainers/ryuk:0.11.0`;
  await docker("volume create --label a=1 --label b=2 older");
  await docker(reaper);
  await expectFailure(reaper, 125, "already in use");
  expect(await docker("logs ryuk")).toMatch(/ Started!$/);
  await expectFailure("exec ryuk /bin/sh -c true", 126, "runs no commands");
  await docker("volume create --label a=1 --label b=2 both");
  await docker("volume create --label a=1 one");
  const port = Number(/:(\d+)/.exec(await docker("port ryuk"))![1]);
  const client = connect(port, "127.0.0.1").setEncoding("utf8");
  client.write("label=a%3D1&label=b=2\r\n");
  expect(await once(client, "data")).toEqual(["ACK\n"]);
  client.write("name=one\n");
  await once(client, "close");
  await docker("stop ryuk");
  expect(await docker("volume ls -q -f label=a")).toBe("older\none");
  await expectFailure(
    `create -v ${socket}:/run/docker.sock ${BOX}`,
    1,
    "a bind of docker's socket",
  );
});

test.each([
  ["reaper_", "org.testcontainers.sessionId"],
  ["testcontainers-ryuk-", "org.testcontainers.session-id"],
])("a reaper named %sID removes the older objects of that session only", async (prefix, label) => {
  const [name, toLabels] = [`${prefix}a-1`, (id: string) => `--label c=3 --label ${label}=${id}`];
  await docker(`create --name early ${toLabels("a-1")} ${BOX}`);
  await docker(`network create ${toLabels("a-1")} early`);
  await docker(`volume create ${toLabels("a-1")} early`);
  await docker(`volume create ${toLabels("1")} foreign`);
  await docker("volume create --label c=3 plain");
  await docker(`run -d --name ${name} -p 8080 -e RYUK_RECONNECTION_TIMEOUT=1s testcontainers/ryuk`);
  const port = Number(/:(\d+)/.exec(await docker(`port ${name}`))![1]);
  const client = connect(port, "127.0.0.1").resume();
  client.end(`label=c=3\nlabel=${label}=1\n`);
  await waitFor("the cleanup", async () => !(await docker("volume ls -q")).includes("early"));
  expect(await docker("ps -aq -f label=c")).toBe("");
  expect(await docker("network ls -q -f label=c")).toBe("");
  expect(await docker("volume ls -q -f label=c")).toBe("foreign\nplain");
});
