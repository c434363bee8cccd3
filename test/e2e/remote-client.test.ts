/**
 * "A client without a daemon" of docs/use/command-line.md: the packed package, run by an ordinary
 * user whose PATH has no QEMU, reaches a daemon by HTTPS with a token and a private CA.
 */
import { chmod, copyFile, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { BOX, writeArchive } from "../support/docker.ts";
import { makeDomain } from "../support/e2b-domain.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { npmEnvironment } from "../support/npm.ts";
import { packBuild } from "../support/packed.ts";

const USER = 65_534;
const dir = await mkdtemp(join(tmpdir(), "tc-remote-"));
const home = join(dir, "home");
const bin = join(home, ".local/bin");
const domain = makeDomain();
let daemon: TestDaemon;
let variables: Record<string, string>;

const findProgram = async (name: string) => (await execa("which", [name])).stdout;

/** @param changes replace the variables of the manual; `undefined` removes one */
const runAsUser = (script: string, changes: Record<string, string | undefined> = {}) =>
  execa("/bin/sh", ["-ec", script], {
    uid: USER,
    gid: USER,
    cwd: home,
    env: { ...variables, ...changes },
    extendEnv: false,
    stdin: "ignore",
  });

beforeAll(async () => {
  ({ daemon } = await startWebDaemon([], { env: domain.daemonEnv, ca: domain.ca }));
  const { body } = await daemon.request("POST", "/v1/tokens", { role: "write" });
  await mkdir(join(dir, "package"));
  const tarball = await packBuild(join(dir, "package"));
  const flags = ["--global", "--prefix", join(home, ".local"), "--no-audit", "--no-fund"];
  await execa("npm", ["install", ...flags, tarball], { cwd: dir, env: npmEnvironment() });
  // A copy, because Node.js may be installed in a folder that only root can enter.
  await copyFile(process.execPath, join(bin, "node"));
  for (const name of ["sh", "tar"]) await symlink(await findProgram(name), join(bin, name));
  await writeFile(join(home, "ca.pem"), domain.ca);
  await writeFile(join(home, "token"), `${String(body["token"])}\n`);
  await chmod(dir, 0o755);
  await execa("chown", ["-hR", `${USER}:${USER}`, home]);
  variables = {
    HOME: home,
    PATH: bin,
    TEMPLATECENTER_SERVER: daemon.url,
    TEMPLATECENTER_TOKEN: String(body["token"]),
    NODE_EXTRA_CA_CERTS: join(home, "ca.pem"),
  };
});
afterAll(async () => {
  await daemon.remove();
  domain.remove();
  await rm(dir, { recursive: true, force: true });
});

test("commands run a sandbox, and copy a file into it", async () => {
  const { stdout } = await runAsUser(`templatecenter run -d --name box web >/dev/null
    echo from the laptop >note
    templatecenter cp note box:/note
    templatecenter exec box busybox cat /note
    templatecenter rm -f box`);
  expect(stdout).toBe("from the laptop\nbox");
});

test("a command without the CA or without the token says what is missing", async () => {
  await expect(runAsUser("templatecenter ps", { NODE_EXTRA_CA_CERTS: undefined })).rejects.toThrow(
    /^hint: .* NODE_EXTRA_CA_CERTS /m,
  );
  await expect(runAsUser("templatecenter ps", { TEMPLATECENTER_TOKEN: undefined })).rejects.toThrow(
    /^error: .* need a bearer token$/m,
  );
});

test("a detached docker-api keeps the address, the token and the CA", async () => {
  const { stdout, stderr } = await runAsUser(
    'eval "$(templatecenter docker-api --socket ~/docker.sock --detach)"; echo $DOCKER_HOST',
  );
  // With an empty address, docker would turn to the host's own daemon.
  expect(stdout, stderr).toBe(`unix://${home}/docker.sock`);
  onTestFinished(() => void process.kill(Number(/kill (\d+)/.exec(stderr)![1])));
  const docker = (line: string) =>
    execa("docker", ["--host", stdout, ...line.split(" ")], { cwd: dir });
  await writeArchive(dir);
  await docker("load -i box.tar");
  const result = await docker(`run --rm --pull never -m 128m ${BOX} cat /data/index.html`);
  expect(result.stdout).toBe("from the image");
});

test("an MCP server takes the address and the token from its arguments", async () => {
  const user = [`--reuid=${USER}`, `--regid=${USER}`, "--clear-groups"];
  const server = ["--server", daemon.url, "--token-file", join(home, "token")];
  const transport = new StdioClientTransport({
    command: await findProgram("setpriv"),
    args: [...user, join(bin, "templatecenter"), "mcp", ...server],
    env: { HOME: home, PATH: bin, NODE_EXTRA_CA_CERTS: join(home, "ca.pem") },
    cwd: home,
  });
  const client = new Client({ name: "test", version: "1" });
  await client.connect(transport);
  onTestFinished(() => client.close());
  const box = await client.callTool({ name: "create_sandbox", arguments: { image: "web" } });
  const { structuredContent } = await client.callTool({
    name: "run_command",
    arguments: { ...(box.structuredContent as object), command: "echo by MCP" },
  });
  expect(structuredContent).toEqual({ exit_code: 0, stdout: "by MCP\n", stderr: "" });
});
