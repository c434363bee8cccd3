/**
 * Runs the commands of the tutorial as they are written. In namespaces of their own, their ports
 * are free, no other host exists, and all processes end with the shell.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test } from "vitest";
import { skipTrial } from "../support/guest-daemon.ts";

const root = join(import.meta.dirname, "../..");
let dir = "";

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-manual-"));
  await Promise.all(["host-1", "host-2"].map((name) => skipTrial(join(dir, name))));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

const readBlocks = async (page: string) =>
  [...(await readFile(join(root, page), "utf8")).matchAll(/```sh\n([^]*?)```/g)].map(
    ([, block = ""]) => block.replace("$(mktemp -d)", dir),
  );

async function runOnTerminal(script: string): Promise<string> {
  const file = join(dir, "script.sh");
  await writeFile(file, `set -e\nstty cols 120\nip link set lo up\n${script}`);
  const namespaces = ["--net", "--pid", "--mount-proc", "--kill-child"];
  const env = { ...process.env, NO_COLOR: "1" };
  // The shell is process 1, because `script` hangs when it inherits the daemons.
  const terminal = ["sh", "-c", `script -qec "sh '${file}'" /dev/null; exit $?`];
  const child = spawn("unshare", [...namespaces, ...terminal], { cwd: root, env });
  let output = "";
  onTestFinished(() => void child.kill("SIGKILL"));
  onTestFailed(() => void process.stderr.write(output));
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (text) => (output += String(text)));
  expect((await once(child, "close"))[0], output).toBe(0);
  return output.replaceAll("\r", "");
}

test("the tutorial leads to a sandbox with network rules, and a second node", async () => {
  const output = await runOnTerminal((await readBlocks("docs/start/tutorial.md")).join(""));
  expect(output).toMatch(/hello\n[^]*made in the sandbox\n[^]*refused TCP to 192\.0\.2\.1:80/);
  expect(output).toMatch(/hello from the second node\n[^]*quorum: yes[^]*made in the sandbox\n/);
});
