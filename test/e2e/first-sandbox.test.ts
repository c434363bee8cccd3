/** A real guest from the command line, without root: template, run, exec, pause and fork. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { processesBelow, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-first-"));
let daemon: TestDaemon;
let image: string;

const exec = (sandbox: string, script: string) => cli(daemon, `exec ${sandbox} sh -c`, script);
const writeNotes = (sandbox: string, text: string) =>
  exec(sandbox, `echo ${text} in memory >/dev/shm/note; echo ${text} on disk >/root/note`);
const expectNotes = async (sandbox: string, text: string) =>
  expect(await exec(sandbox, "cat /dev/shm/note /root/note")).toBe(
    `${text} in memory\n${text} on disk\n`,
  );

beforeAll(async () => {
  ({ reference: image } = await assembleDemoImage(dir));
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true });
});

/** An image becomes a template whose sandboxes begin with a running server. */
async function runFromTemplate(): Promise<void> {
  await cli(
    daemon,
    "template create-from-image --name web --memory 128 --probe 8080 --wait --image",
    image,
  );
  await cli(daemon, "run -d --name shop web");
  expect(await exec("shop", "busybox wget -qO- 127.0.0.1:8080")).toBe("hello from a sandbox\n");
}

/** `run` of an image passes on the command's output and exit code. */
async function runImage(): Promise<void> {
  const args = ["run", "--rm", "--entrypoint", "sh", image, "-c", "echo $DEMO; exit 7"];
  expect(await daemon.cli(args)).toMatchObject({ code: 7, stdout: "yes\n" });
}

/** A pause ends the guest's process, and keeps its memory and disk. */
async function pauseAndResume(): Promise<void> {
  await writeNotes("shop", "first");
  await cli(daemon, "pause shop");
  await expect.poll(() => processesBelow(join(daemon.dataDir, "sandboxes"))).toEqual([]);
  await cli(daemon, "resume shop");
  await expectNotes("shop", "first");
}

/** A fork begins with the original's memory and disk, and then has its own. */
async function forkSandbox(): Promise<void> {
  const fork = (await cli(daemon, "fork shop")).trim();
  await expectNotes(fork, "first");
  await writeNotes(fork, "second");
  await expectNotes("shop", "first");
  await cli(daemon, "rm -f shop");
  await expectNotes(fork, "second");
}

test("an image becomes a template, whose sandbox is paused and forked", async () => {
  await runFromTemplate();
  await runImage();
  await pauseAndResume();
  await forkSandbox();
});
