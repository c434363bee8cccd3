/**
 * The client on a simulated macOS: Node.js reports darwin and arm64, /proc is empty, and tar is
 * libarchive's, as on macOS. The kernel and the file system are still those of Linux.
 */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { waitFor } from "../support/daemon.ts";
import { npmEnvironment } from "../support/npm.ts";
import { packBuild } from "../support/packed.ts";
import { daemon, useCliNode } from "./setup/cli-node.ts";

const dir = await mkdtemp(join(tmpdir(), "tc-macos-"));
const home = join(dir, "home");
const NODE_OPTIONS = `--require ${join(dir, "darwin.cjs")}`;

function runOnMac(words: string[]) {
  const hideProc = ["--mount", "sh", "-ec", 'mount -t tmpfs none /proc; exec "$@"', "sh"];
  return execa("unshare", [...hideProc, process.execPath, "bin/templatecenter", ...words], {
    cwd: home,
    env: { NODE_OPTIONS, HOME: home, PATH: `${home}/bin:${process.env["PATH"]}` },
    extendEnv: false,
    reject: false,
  });
}
const remote = (line: string) => runOnMac(["--server", daemon.url, ...line.split(" ")]);

async function output(line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await remote(line);
  expect(exitCode, stderr).toBe(0);
  return stdout;
}

useCliNode();
beforeAll(async () => {
  const tarball = await packBuild(dir);
  await writeFile(
    join(dir, "darwin.cjs"),
    'Object.defineProperties(process, { platform: { value: "darwin" }, arch: { value: "arm64" } });',
  );
  // The install script of LevelDB would load its program for macOS.
  const flags = ["--global", "--prefix", home, "--ignore-scripts", "--no-audit", "--no-fund"];
  await execa("npm", ["install", ...flags, tarball], {
    cwd: dir,
    env: { ...npmEnvironment(), NODE_OPTIONS },
  });
  await symlink((await execa("which", ["bsdtar"])).stdout, join(home, "bin/tar"));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

test("the only native dependency comes compiled for macOS", () => {
  const level = join(home, "lib/node_modules/templatecenter/node_modules/classic-level");
  expect(existsSync(join(level, "prebuilds/darwin-x64+arm64"))).toBe(true);
});

test.each([
  "daemon",
  "daemon status",
  "guest info",
  "config check",
  "image verify x",
  "runtime check x",
])("%s says that it needs Linux", async (line) => {
  const { exitCode, stderr } = await runOnMac([
    "--data-dir",
    join(dir, "data"),
    ...line.split(" "),
  ]);
  expect(stderr).toMatch(/^error: templatecenter [a-z ]+ needs Linux\nhint: .* --server/);
  expect(exitCode).toBe(78);
});

test("a command without a daemon asks for --server", async () => {
  const { stderr } = await runOnMac(["--data-dir", join(dir, "data"), "ps"]);
  expect(stderr).toContain("hint: run the daemon on a Linux host");
});

test("a sandbox is run and listed, and a folder is copied in and out", async () => {
  await output("run -d --name box web");
  expect(await output("ps --format {{.Name}}")).toBe("box");
  const file = `${"long".repeat(40)}/ü.txt`;
  await mkdir(dirname(join(home, "@types", file)), { recursive: true });
  await writeFile(join(home, "@types", file), "content");
  await output("cp @types box:/");
  expect(await output("exec box busybox find /@types -type f")).toBe(`/@types/${file}`);
  await output("cp box:/@types back");
  expect(await readFile(join(home, "back", file), "utf8")).toBe("content");
  await output("rm -f box");
});

test("a host folder is refused before anything is created", async () => {
  const { stderr } = await remote("run -v ./new:/work web true");
  expect(stderr).toContain("only a client on Linux serves folders");
  expect(existsSync(join(home, "new"))).toBe(false);
  expect(await daemon.items("/v1/sandboxes")).toEqual([]);
});

test("a Dockerfile is translated for the daemon's architecture", async () => {
  await mkdir(join(home, "app"));
  await writeFile(
    join(home, "app/Dockerfile"),
    "FROM scratch\nARG TARGETPLATFORM\nCOPY . /$TARGETPLATFORM\n",
  );
  expect(await output("build --check app")).toContain(`"linux/${HOST_ARCHITECTURE}"`);
});

test("a debug bundle is fetched without the daemon's native code", async () => {
  await output("debug bundle report.tar.gz");
  expect((await execa("tar", ["-tf", join(home, "report.tar.gz")])).stdout).toContain("doctor.txt");
});

test("docker-api serves its socket, whose path has the limit of macOS", async () => {
  const socket = join(home, "docker.sock");
  expect((await remote(`docker-api --socket ${socket.padEnd(104, "x")}`)).stderr).toContain(
    "103 bytes",
  );
  const server = remote(`docker-api --socket ${socket}`);
  onTestFinished(async () => {
    server.kill();
    await server;
  });
  await waitFor("the socket", () => existsSync(socket));
  const { stdout } = await execa("curl", ["-sf", "--unix-socket", socket, "http://docker/version"]);
  expect(JSON.parse(stdout)).toMatchObject({ Os: "linux", Arch: HOST_ARCHITECTURE });
});
