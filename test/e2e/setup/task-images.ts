/** Images of tasks in a registry, each with busybox and a random file, and nodes that run them. */
import { hash, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { ChunkReader } from "../../../src/formats/packs/chunk-reader.ts";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { putImage, type FakeRegistry } from "../../support/fake-registry.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";
import { damageChunk, listStoredChunks } from "../../support/packs.ts";
import type { SmallDisk } from "../../support/small-disk.ts";
import { TarBuilder } from "../../support/tar-builder.ts";

export const MIB = 1024 ** 2;

export interface Task {
  readonly image: string;
  /** Of the file `/task`. */
  readonly md5: string;
  /** Bytes from the middle of that file. */
  readonly sample: Buffer;
  /** The digest of the layer with that file. */
  readonly layer: string;
}

export function pushTask(registry: FakeRegistry, name: string, bytes: number): Task {
  const base = new TarBuilder()
    .directory("bin", { mode: 0o755 })
    .file("bin/busybox", readFileSync("/bin/busybox"), { mode: 0o755 });
  for (const applet of ["sh", "md5sum", "sleep"]) base.symlink(`bin/${applet}`, "busybox");
  const content = randomBytes(bytes);
  const own = new TarBuilder().file("task", content).build();
  const { layers } = putImage(registry, [base.build(), own], { tag: name });
  return {
    image: `${registry.host}/${name}:${name}`,
    md5: hash("md5", content),
    sample: Buffer.from(content.subarray(bytes / 2, bytes / 2 + 64)),
    layer: layers[1]!,
  };
}

/** Creates a node with the default thresholds, without starting it. */
export const nodeOn = (disk: SmallDisk, nodeId: string): Promise<TestDaemon> =>
  guestDaemon(
    [
      "--node-id",
      nodeId,
      "--storage-thresholds",
      "70,85,95",
      "--p2p-listen",
      "/ip4/127.0.0.1/tcp/0",
    ],
    { dataDir: join(disk.path, "data") },
  );

/** Fills the disk until this much is left below the threshold of 85%. Negative bytes exceed it. */
export async function leaveRoom(disk: SmallDisk, bytes: number): Promise<void> {
  const { blocks, bfree, bavail, bsize } = await statfs(disk.path);
  const [used, total] = [(blocks - bfree) * bsize, (blocks - bfree + bavail) * bsize];
  disk.resizeFiller(Math.floor(disk.fillerBytes + total * 0.85 - used - bytes));
}

/** @returns the id of the image's template */
export async function pull(node: TestDaemon, { image }: Task, more: Row = {}): Promise<string> {
  const { status, body } = await node.request("POST", "/v1/images/template", { image, ...more });
  expect(status, JSON.stringify(body)).toBeLessThan(300);
  if (typeof body["job_id"] === "string") {
    const job = await node.ended(body["job_id"]);
    expect(job.status, job.error_message).toBe("READY");
  }
  return String(body["template_id"]);
}

/** Checks the task's file in a new guest. @returns the command's standard error */
export async function runTask(node: TestDaemon, task: Task, name = task.image): Promise<string> {
  const { code, stdout, stderr } = await node.cli(["run", "--rm", name, "md5sum", "/task"]);
  expect({ code, stdout }, stderr).toEqual({ code: 0, stdout: `${task.md5}  /task\n` });
  return stderr;
}

export const readState = async (node: TestDaemon, id: string): Promise<unknown> =>
  (await node.get(`/v1/templates/${id}`))["image_state"];

export const awaitState = (node: TestDaemon, id: string, state: string | undefined) =>
  waitFor(`${id} to be ${state ?? "usable"}`, async () => (await readState(node, id)) === state);

/** Changes a byte of the task's file in the node's packs. */
export function damage(node: TestDaemon, { sample }: Pick<Task, "sample">): void {
  const store = join(node.dataDir, "artifacts/chunks");
  const reader = new ChunkReader(store);
  const chunk = listStoredChunks(store, "packs").find(({ name }) =>
    Buffer.from(reader.read(Buffer.from(name, "hex")) ?? []).includes(sample),
  );
  reader.close();
  damageChunk(store, chunk!.name);
}
