/**
 * The temporary layer on a running sandbox's disk. It is added at the moment of a snapshot: the
 * disk below it no longer changes and can be copied. Afterwards the layer is merged down, so that
 * repeated snapshots never deepen a sandbox's disk.
 */
import { link, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../storage/durable.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { flush } from "../vm/folders/snapshot-folders.ts";
import { DISK_NODE, VM_FILES } from "./command.ts";
import type { Qmp } from "./qmp.ts";

const LAYER_NODE = "layer";
const FOLD_JOB = "fold";
/** Only data written since the snapshot is merged, but a slow disk may still take its time. */
const FOLD_TIMEOUT_MS = 300_000;
const POLL_MS = 5;

async function findNode(qmp: Qmp, name: string) {
  const nodes = (await qmp.execute("query-named-block-nodes", { flat: true })) as {
    "node-name": string;
    cache: { "no-flush": boolean };
  }[];
  return nodes.find((node) => node["node-name"] === name);
}

/**
 * Creates the layer's file and block node; `putLayer` activates it. The sandbox must have no layer
 * yet (see `foldLayer`).
 */
export async function prepareLayer(qmp: Qmp, vmDir: string, diskBytes: number): Promise<void> {
  const backing = { path: VM_FILES.disk, format: "qcow2" } as const;
  await writeOverlay(join(vmDir, VM_FILES.layer), diskBytes, backing);
  // VMs of earlier releases have no such folder.
  await makeFolders(join(vmDir, VM_FILES.scratch), 0o750);
  await link(join(vmDir, VM_FILES.layer), join(vmDir, VM_FILES.layerLink));
  const skipsSync = (await findNode(qmp, DISK_NODE))?.cache["no-flush"] === true;
  // The guest may sync into the layer. QEMU would flush the disk while the guest is suspended.
  const flushed = skipsSync ? [] : [VM_FILES.layer, VM_FILES.disk, "."];
  await Promise.all(flushed.map((name) => flush(join(vmDir, name))));
  await qmp.execute("blockdev-add", {
    driver: "qcow2",
    "node-name": LAYER_NODE,
    discard: "unmap",
    cache: { direct: false, "no-flush": skipsSync },
    file: { driver: "file", filename: VM_FILES.layerLink },
    backing: null,
  });
}

/** Activates the layer. From this moment the disk below is flushed and no longer written to. */
export const putLayer = (qmp: Qmp): Promise<unknown> =>
  qmp.execute("blockdev-snapshot", { node: DISK_NODE, overlay: LAYER_NODE });

/**
 * Merges the layer into the disk and removes it. Also cleans up after an interrupted snapshot. The
 * guest may keep running. Does nothing when there is no layer.
 * @throws AppError driver_unavailable; the sandbox then keeps running with its layer
 */
export async function foldLayer(qmp: Qmp, vmDir: string, clock: Clock): Promise<void> {
  await endJobs(qmp, clock);
  const layer = await findNode(qmp, LAYER_NODE);
  if (layer !== undefined) {
    if (await isOn(qmp)) await fold(qmp);
    await qmp.execute("blockdev-del", { "node-name": LAYER_NODE });
  }
  for (const name of [VM_FILES.layer, VM_FILES.layerLink]) {
    await rm(join(vmDir, name), { force: true });
  }
  // A layer that came back after a power cut would hide the guest's later writes.
  if (layer?.cache["no-flush"] === false) await flush(vmDir);
}

async function isOn(qmp: Qmp): Promise<boolean> {
  const devices = (await qmp.execute("query-block")) as {
    inserted?: { "node-name"?: string };
  }[];
  return devices.some(({ inserted }) => inserted?.["node-name"] === LAYER_NODE);
}

async function fold(qmp: Qmp): Promise<void> {
  const options = { timeoutMs: FOLD_TIMEOUT_MS };
  const ended = qmp.waitFor(
    ({ event, data }) =>
      ["BLOCK_JOB_READY", "BLOCK_JOB_COMPLETED"].includes(event) && data["device"] === FOLD_JOB,
    options,
  );
  ended.catch(() => undefined);
  const nodes = { device: LAYER_NODE, "base-node": DISK_NODE };
  await qmp.execute("block-commit", { "job-id": FOLD_JOB, ...nodes });
  const { event, data } = await ended;
  if (event !== "BLOCK_JOB_READY") throw new Error(`the layer was not merged: ${output(data)}`);
  const done = qmp.waitFor(
    (one) => one.event === "BLOCK_JOB_COMPLETED" && one.data["device"] === FOLD_JOB,
    options,
  );
  done.catch(() => undefined);
  await qmp.execute("block-job-complete", { device: FOLD_JOB });
  const completed = await done;
  if (completed.data["error"] !== undefined) {
    throw new Error(`the layer was not merged: ${output(completed.data)}`);
  }
}

const output = (data: Readonly<Record<string, unknown>>): string =>
  JSON.stringify(data["error"] ?? "no reason given");

/** Cancels jobs of a daemon that died; they may be finished and waiting for completion. */
export async function endJobs(qmp: Qmp, clock: Clock): Promise<void> {
  const until = clock.monotonic() + FOLD_TIMEOUT_MS;
  const underWay = async () => (await qmp.execute("query-block-jobs")) as { device: string }[];
  for (const { device } of await underWay()) {
    await qmp.execute("block-job-cancel", { device, force: true });
  }
  while ((await underWay()).length > 0 && clock.monotonic() < until) await clock.sleep(POLL_MS);
}
