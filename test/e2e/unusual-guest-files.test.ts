/** A node whose guest files are unlike Debian's: a busybox without `sleep`, and a large kernel. */
import { createHash } from "node:crypto";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { operate } from "../support/customers.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { guestAssets, guestDir } from "../support/guest.ts";

let work: string;
let image: string;
let daemon: TestDaemon;

/** Fedora's shell finds no applet by itself. Renaming `sleep` has that effect on Debian's shell. */
async function writeGuestFiles(dir: string): Promise<void> {
  const { record, initramfs } = await guestAssets();
  await cp(guestDir, dir, { recursive: true });
  const bytes = await readFile(initramfs);
  bytes.write("\0sleeq", bytes.indexOf("\0sleep\0sort\0"));
  await writeFile(join(dir, "initramfs.cpio"), bytes);
  const sha256 = createHash("sha256").update(bytes).digest("hex");
  const files = { ...record.files, "initramfs.cpio": { sha256, size_bytes: bytes.length } };
  await writeFile(
    join(dir, "guest.json"),
    JSON.stringify({ ...record, files, min_memory_mib: 256 }),
  );
}

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), "tc-unusual-"));
  image = (await assembleDemoImage(join(work, "image"))).reference;
  await writeGuestFiles(join(work, "guest"));
  daemon = await TestDaemon.make("qemu", [
    ...["--guest-dir", join(work, "guest"), "--accelerator", "emulation"],
    ...["--p2p-listen", "/ip4/127.0.0.1/tcp/0"],
  ]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  await rm(work, { recursive: true });
});

async function inBox(script: string): Promise<string> {
  const ended = await daemon.cli(["exec", "box", "/bin/sh", "-c", `PATH=/bin; ${script}`]);
  expect(ended).toMatchObject({ code: 0 });
  return ended.stdout.trim();
}

test("a sandbox idles without any program on its PATH, and collects orphans", async () => {
  const options = "--memory 256m -e PATH=/missing --entrypoint /bin/sleep";
  await operate(daemon, `run -d --name box ${options} ${image} 9999`);
  // Each restart of the idle command would take a process id.
  const countPids = "first=$(sh -c 'echo $$'); sleep 1; echo $(($(sh -c 'echo $$') - first))";
  expect(await inBox(countPids)).toBe("2");

  const children = "busybox ps -o pid,ppid | busybox awk '$2 == 1 { print $1 }'";
  const orphan = await inBox(`(sleep 600 >/dev/null 2>&1 & echo $!); kill -9 $(${children})`);
  await waitFor(
    "the orphan's end",
    async () => !(await inBox(children)).split("\n").includes(orphan),
  );
  expect(await inBox(countPids)).toBe("2");
  expect(await operate(daemon, "logs box")).toBe("");
});

test("a kernel sets no memory aside for kexec handover", async () => {
  const line = `run --rm --memory 256m --entrypoint cat ${image} /proc/cmdline`;
  expect(await operate(daemon, line)).toContain(" kho=off ");
});

test("the guest that serves a volume gets the memory that the kernel needs", async () => {
  await operate(daemon, "volume create data --size 64m");
  const run = (rest: string) => operate(daemon, `run --rm --memory 256m ${rest}`);
  await run(`-v data:/data --entrypoint mkdir ${image} /data/kept`);
  expect(await run(`-v data:/data:ro,share --entrypoint ls ${image} /data`)).toContain("kept");
});
