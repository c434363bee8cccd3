/** The distribution's ordinary kernel as the guests' kernel, installed without apt. */
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import {
  kernelPackages,
  openPackages,
  unpackPackages,
} from "../../src/runtime/guest/distribution.ts";
import { findKernel, readKernel, type KernelFiles } from "../../src/runtime/guest/guest-kernel.ts";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { operate } from "../support/customers.ts";
import { TestDaemon } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";

const work = mkdtempSync(join(tmpdir(), "tc-general-"));
const image = `oci:${join(work, "image")}:demo`;
let kernel: KernelFiles;

beforeAll(async () => {
  await assembleDemoImage(join(work, "image"));
  const withPackages = openPackages(work, HOST_ARCHITECTURE, undefined);
  const root = await withPackages(async (packages) => {
    const names = (await kernelPackages(packages)).map((name) => name.replace("-cloud", ""));
    return unpackPackages(names, packages);
  });
  kernel = await findKernel(root);
  // As if the balloon were built in: the guest finds no such module.
  const drivers = join(kernel.modules, "kernel/drivers/virtio");
  for (const name of readdirSync(drivers)) {
    if (name.startsWith("virtio_balloon")) rmSync(join(drivers, name));
  }
});
afterAll(() => rmSync(work, { recursive: true }));

async function startWithKernel(path: string) {
  const dir = mkdtempSync(join(work, "guest-"));
  const args = ["guest", "install", "--dir", dir, "--kernel", path, "--modules", kernel.modules];
  const install = startCli(await buildExecutable(), args, { env: { PATH: "/missing" } });
  expect(await install.ended).toMatchObject({ code: 0 });
  const daemon = await TestDaemon.make("qemu", [
    "--guest-dir",
    dir,
    "--p2p-listen",
    "/ip4/127.0.0.1/tcp/0",
  ]);
  onTestFinished(() => daemon.remove());
  await daemon.start();
  const makeTemplate = async (name: string, mem: string) => {
    const { job_id } = await daemon.submit({
      source_image_ref: image,
      display_name: name,
      writable_layer_size: "64Mi",
      container_overrides: { resources: { cpu: "1000m", mem } },
    });
    return daemon.ended(job_id);
  };
  return { daemon, makeTemplate, run: (line: string) => operate(daemon, line) };
}

test("it serves a template, run, exec and pause in 128 MiB", async () => {
  const { makeTemplate, run } = await startWithKernel(kernel.image);
  expect(await makeTemplate("small", "128Mi")).toMatchObject({ status: "READY" });
  await run("sandbox run small --name box");
  await run("sandbox exec box -- mkdir /dev/shm/kept");
  await run("sandbox pause box");
  await run("sandbox resume box");
  expect(await run("sandbox exec box -- ls /dev/shm")).toContain("kept");
  const order = "/sys/module/page_reporting/parameters/page_reporting_order";
  expect(Number(await run(`sandbox exec box -- cat ${order}`))).toBe(3);
  const release = await run(`run --rm --memory 128 --entrypoint busybox ${image} uname -r`);
  expect(release).toContain(kernel.modules.split("/").at(-1));
});

test(
  "if it is too large for 128 MiB, small guests are refused and the node's own guests grow",
  async () => {
    const { image: large } = await readKernel(kernel, "busybox");
    // The header's field for the memory that the kernel takes. An amd64 kernel unpacks at its end.
    large.writeUInt32LE(140 * 1_048_576, HOST_ARCHITECTURE === "amd64" ? 0x260 : 16);
    writeFileSync(join(work, "large"), large);
    const { daemon, makeTemplate, run } = await startWithKernel(join(work, "large"));
    const refusal = "needs at least 256 MiB of memory, not 128";
    expect((await makeTemplate("small", "128Mi")).error_message).toContain(refusal);

    await run(`run -d --name box --memory 256 ${image}`);
    expect((await daemon.cli(["run", "--memory", "128", "-d", image])).stderr).toContain(refusal);
    await run("sandbox exec box -- busybox cp /proc/version /kept");
    // A guest replays the journal for the commit, and another reads the stopped disk.
    await run("tpl commit box --wait");
    await run("sandbox stop box");
    await run(`sandbox cp box:/kept ${join(work, "kept")}`);
    expect(readFileSync(join(work, "kept"), "utf8")).toContain("Linux version");
  },
  scaled(900_000),
);
