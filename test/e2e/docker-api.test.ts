/** Docker's own clients against `docker-api`, as a project's user, with real guests. */
import { createHash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { findTool } from "../../scripts/lib/unpacked-tools.mjs";
import { buildExecutable } from "../support/build.ts";
import { startCli, type CliProcess } from "../support/cli-process.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { startLayoutRegistry } from "../support/layout-registry.ts";
import { longTest } from "../support/long.ts";
import { cli } from "../support/web-cluster.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-docker-"));
const socket = join(dir, "docker.sock");
const env = { DOCKER_HOST: `unix://${socket}`, DOCKER_BUILDKIT: "0", DOCKER_CONFIG: dir };
const BOX = "example.test/team/box:V1";
let daemon: TestDaemon;
let api: CliProcess;
let token = "";

async function startApi(): Promise<void> {
  const own = ["docker-api", "--socket", socket, "--cpus", "1", "--memory", "160m"];
  api = startCli(await buildExecutable(), ["--server", daemon.url, "--token", token, ...own]);
  await api.shows("export DOCKER_HOST=");
}

const attempt = (line: string, last: string[] = [], input = "") =>
  execa(findTool("docker")!, [...line.split(" "), ...last], {
    env,
    cwd: dir,
    input,
    reject: false,
    timeout: 180_000,
  });

async function docker(line: string, ...last: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await attempt(line, last);
  expect(exitCode, `${line}: ${stderr}`).toBe(0);
  return stdout;
}

async function expectFailure(line: string, exitCode: number, text: string): Promise<void> {
  const result = await attempt(line);
  expect(result.stdout + result.stderr).toContain(text);
  expect(result.exitCode).toBe(exitCode);
}

/** Writes busybox as `docker save` would. */
async function writeArchive(): Promise<void> {
  for (const name of ["bin", "data"]) mkdirSync(join(dir, "root", name), { recursive: true });
  copyFileSync("/bin/busybox", join(dir, "root/bin/busybox"));
  for (const name of ["sh", "sleep", "cat", "stat", "httpd"])
    symlinkSync("busybox", join(dir, "root/bin", name));
  writeFileSync(join(dir, "root/data/index.html"), "from the image\n");
  await execa("tar", ["-cf", "layer.tar", "-C", "root", "."], { cwd: dir });
  const diff_ids = [
    `sha256:${createHash("sha256")
      .update(readFileSync(join(dir, "layer.tar")))
      .digest("hex")}`,
  ];
  writeFileSync(
    join(dir, "image.json"),
    JSON.stringify({
      architecture: "amd64",
      os: "linux",
      config: { Cmd: ["sleep", "600"] },
      rootfs: { type: "layers", diff_ids },
    }),
  );
  writeFileSync(
    join(dir, "manifest.json"),
    JSON.stringify([{ Config: "image.json", RepoTags: [BOX], Layers: ["layer.tar"] }]),
  );
  await execa("tar", ["-cf", "box.tar", "manifest.json", "image.json", "layer.tar"], { cwd: dir });
}

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  await cli(daemon, "project create acme");
  token = String(
    (JSON.parse(await cli(daemon, "token create --role write --project acme --json")) as Row)[
      "token"
    ],
  );
  await Promise.all([startApi(), writeArchive()]);
  expect(await docker("load -i box.tar")).toBe(`Loaded image: ${BOX}`);
});
afterAll(async () => {
  api.child.kill();
  await daemon.remove();
  rmSync(dir, { recursive: true });
});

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

longTest("refuses or reports options by name, and gives 127 for a missing program", async () => {
  await expectFailure(`run --device /dev/null ${BOX}`, 125, "Devices");
  await expectFailure(`run -v /tmp:/tmp ${BOX}`, 125, "the host's folder /tmp");
  await expectFailure(
    `run --rm --cap-drop ALL --name gone ${BOX} missing`,
    127,
    "CapDrop has no effect",
  );
  expect(await docker("ps -aq -f name=gone")).toBe("");
});

longTest("keeps names, mounts and limits through a pause and a restart", async () => {
  const options =
    "--hostname box --add-host db:192.0.2.1 --dns 192.0.2.2 --read-only --tmpfs /run:size=1m --shm-size 8m " +
    "--ulimit nofile=99 --pids-limit 50 --group-add 77 --sysctl net.core.somaxconn=123 --network none -w /new";
  await docker(`run -d --rm --name set ${options} ${BOX}`);
  const script =
    "cat /etc/hostname /etc/hosts /etc/resolv.conf /proc/mounts /proc/sys/net/core/somaxconn /sys/fs/cgroup/commands/pids.max /proc/self/cgroup; ulimit -n; busybox id -G";
  for (const commands of [[], ["pause", "unpause"], ["restart"]]) {
    for (const command of commands) await docker(`${command} set`);
    const seen = await docker("exec set sh -c", script);
    for (const pattern of [
      /^box\n/,
      /192.0.2.1\tdb/,
      /nameserver 192.0.2.2/,
      / \/ ext4 ro/,
      /\/run tmpfs .*size=1024k/,
      /shm .*size=8192k/,
      /\n123\n50\n0::\/commands\n99\n0 77$/,
    ])
      expect(seen).toMatch(pattern);
  }
  await docker("rm -f set");
});

longTest("serves a filled volume on a published port, also after its own restart", async () => {
  await docker(
    `run -d --name site -p 80 -v My_site.1:/data --health-interval 300ms --health-retries 1 --health-cmd`,
    "test -e /ok",
    BOX,
    ...["httpd", "-f", "-h", "/data"],
  );
  const hasHealth = (status: string) =>
    waitFor(
      status,
      async () => (await docker("inspect -f {{.State.Health.Status}} site")) === status,
    );
  await hasHealth("unhealthy");
  await docker("exec site sh -c >/ok");
  await hasHealth("healthy");
  const url = `http://${await docker("port site 80")}/`;
  expect(await (await fetch(url)).text()).toBe("from the image\n");
  api.child.kill("SIGKILL");
  await api.ended;
  await startApi();
  expect(await (await fetch(url)).text()).toBe("from the image\n");
  expect(await docker("top site")).toContain("httpd -f -h /data");
  expect(await docker("stats --no-stream site")).toContain("MiB");
  await docker("rename site shop");
  await docker("kill shop");
  expect(await docker("wait shop")).toBe("137");
  await expectFailure("volume rm My_site.1", 1, "in use");
  await docker("rm shop");
  await docker("volume rm My_site.1");
  expect(
    await docker(
      `events --since 1 --until ${Math.ceil(Date.now() / 1_000)} -f container=shop --format {{.Action}}`,
    ),
  ).toBe("rename\ndie\ndestroy");
});

longTest(
  "builds on a loaded image, and copies files before the start and after the end",
  async () => {
    mkdirSync(join(dir, "app"));
    writeFileSync(
      join(dir, "app/Dockerfile"),
      `FROM ${BOX}\nARG WORD\nRUN echo $WORD >/word\nSTOPSIGNAL INT\nCMD ["/data/job"]\n`,
    );
    writeFileSync(join(dir, "job"), "#!/bin/sh\ncat /word\n");
    chmodSync(join(dir, "job"), 0o750);
    await docker("build -t app --build-arg WORD=built app");
    expect(await docker("image inspect -f {{.Config.StopSignal}} app")).toBe("INT");
    await docker("create --name made app");
    await docker("cp job made:/data");
    expect(await docker("inspect -f {{.State.Status}} made")).toBe("created");
    expect(await docker("start -a made")).toBe("built");
    await docker("cp made:/data/. out");
    expect(readdirSync(join(dir, "out"))).toEqual(["index.html", "job"]);
    expect(statSync(join(dir, "out/job")).mode & 0o777).toBe(0o750);
    await docker("rm made");
    await docker("tag app app:2");
    expect(await docker("rmi app")).toBe("Untagged: app:latest");
    expect(await docker("rmi app:2")).toContain("Deleted: sha256:");
  },
);

longTest("pulls an image once, and says that it is up to date", async () => {
  await execa("skopeo", ["copy", "docker-archive:box.tar", "oci:layout:demo"], { cwd: dir });
  const registry = await startLayoutRegistry(join(dir, "layout"));
  onTestFinished(() => registry.stop());
  await cli(daemon, `project update acme --allow-address ${registry.host}`);
  const image = `${registry.host}/box:demo`;
  expect(await attempt(`run --rm ${image} cat /data/index.html`)).toMatchObject({
    stdout: "from the image",
    stderr: expect.stringContaining("Downloaded newer image"),
  });
  expect(await docker(`pull ${image}`)).toContain("up to date");
  expect(await docker("images --format {{.Repository}}:{{.Tag}}")).toContain(image);
});

longTest("serves docker-py: archives with owners, commands and terminals", async () => {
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
  const { stdout } = await execa("/usr/bin/python3", ["-c", script], { env });
  expect(stdout.split("\n")).toEqual([
    String.raw`3 (b'12:34:640\n', b'no\n')`,
    String.raw`b'24 80\r\n' 127`,
  ]);
});

longTest("create takes docker's options and images, and leaves the command to start", async () => {
  const own = async (line: string, ...last: string[]) => {
    const args = ["--server", daemon.url, "--token", token, ...line.split(" "), ...last];
    const { code, stdout, stderr } = await startCli(await buildExecutable(), args).ended;
    expect(code, stderr).toBe(0);
    return stdout;
  };
  const options =
    "-m 160m --hostname box --ulimit nofile=99:100 --read-only --tmpfs /run --add-host db:::1 -w /new";
  const script = "echo >/run/a && cat /etc/hostname; ulimit -Hn; busybox grep -w db /etc/hosts";
  await own(`create --name own ${options} ${BOX} sh -c`, script);
  expect(await own("inspect -f {{.State.Status}} own")).toBe("created\n");
  expect(await docker("ps -aq -f name=own")).toBe("");
  await own("start own");
  await own("wait own");
  expect(await own("logs own")).toBe("box\n100\n::1\tdb\n");
});
