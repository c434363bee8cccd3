/**
 * Runs the commands of the README and the tutorial as they are written. In namespaces of their own,
 * their ports are free, no other host exists, and all processes end with the shell.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test } from "vitest";
import { assembleOciLayout, type LayerEntry } from "../../scripts/lib/oci-layout.mjs";
import { skipTrial } from "../support/guest-daemon.ts";

const root = join(import.meta.dirname, "../..");
const PROGRAMS = ["sh", "echo", "httpd", "wget"];
let dir = "";

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-manual-"));
  const entries: LayerEntry[] = [
    { path: "bin/busybox", type: "file", mode: 0o755, sourceFile: "/bin/busybox" },
    ...PROGRAMS.map(
      (name) => ({ path: `bin/${name}`, type: "symlink", target: "busybox" }) as const,
    ),
    { path: "tmp", type: "directory", mode: 0o1777 },
  ];
  const image = { layers: [{ entries }], tag: "demo", config: { Cmd: ["sh"] } };
  await assembleOciLayout(join(dir, "image"), image);
  await Promise.all(["readme", "host-1", "host-2"].map((name) => skipTrial(join(dir, name))));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/** Returns the shell blocks of a page, with a local image in place of those of Docker Hub. */
const readBlocks = async (page: string) =>
  [...(await readFile(join(root, page), "utf8")).matchAll(/```sh\n([^]*?)```/g)].map(
    ([, block = ""]) =>
      block
        .replaceAll(/debian:13|busybox:1\.37/g, `oci:${dir}/image:demo`)
        .replace("$(mktemp -d)", dir),
  );

/** @param typed input for the first prompt of a shell */
async function runOnTerminal(script: string, typed = ""): Promise<string> {
  const file = join(dir, "script.sh");
  await writeFile(file, `set -e\nstty cols 120\nip link set lo up\n${script}`);
  const namespaces = ["--net", "--pid", "--mount-proc", "--kill-child"];
  const env = { ...process.env, NO_COLOR: "1", TEMPLATECENTER_DATA_DIR: join(dir, "readme") };
  // The shell is process 1, because `script` hangs when it inherits the daemons.
  const terminal = ["sh", "-c", `script -qec "sh '${file}'" /dev/null; exit $?`];
  const child = spawn("unshare", [...namespaces, ...terminal], { cwd: root, env });
  let output = "";
  onTestFinished(() => void child.kill("SIGKILL"));
  onTestFailed(() => void process.stderr.write(output));
  let input = typed;
  child.stderr.on("data", (text) => (output += String(text)));
  child.stdout.on("data", (text) => {
    output += String(text);
    if (input === "" || !output.includes("/ # ")) return;
    child.stdin.write(input);
    input = "";
  });
  expect((await once(child, "close"))[0], output).toBe(0);
  return output.replaceAll("\r", "");
}

test("the README's first commands open a shell in an image", async () => {
  const [first = ""] = await readBlocks("README.md");
  expect(await runOnTerminal(first, "echo $((6 * 7)) in $HOSTNAME; exit\n")).toMatch(/^42 in sb-/m);
});

test("the tutorial leads to a sandbox with network rules, and a second node", async () => {
  const output = await runOnTerminal((await readBlocks("docs/start/tutorial.md")).join(""));
  expect(output).toMatch(/hello\n[^]*made in the sandbox\n[^]*refused TCP to 192\.0\.2\.1:80/);
  expect(output).toMatch(/hello from the second node\n[^]*quorum: yes[^]*made in the sandbox\n/);
});
