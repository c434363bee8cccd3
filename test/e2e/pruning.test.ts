/** Space comes back on request, and on a disk without a free block. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli } from "../support/web-cluster.ts";
import {
  FLAGS,
  MIB,
  expectFreed,
  fillUntilReadOnly,
  makeLayer,
  readFreeMib,
} from "./setup/pruned-disk.ts";

let disk: SmallDisk;
let daemon: TestDaemon;
let registry: FakeRegistry;

beforeAll(async () => {
  [disk, registry] = await Promise.all([SmallDisk.make(256 * MIB), startFakeRegistry()]);
  daemon = await TestDaemon.make("rootfs", FLAGS, { dataDir: disk.path });
  await daemon.start();
});
afterAll(async () => {
  await Promise.all([daemon.remove(), registry.stop()]);
  await disk.remove();
});

/** @returns its artifact's id */
async function createTemplate(name: string): Promise<string> {
  putImage(registry, [await makeLayer("data", 8)], { tag: name });
  const source_image_ref = `${registry.host}/app:${name}`;
  const job = await daemon.submit({
    source_image_ref,
    display_name: name,
    writable_layer_size: "16Mi",
  });
  return String((await daemon.ended(job.job_id))["artifact_id"]);
}
const remove = async (name: string) =>
  expect(await daemon.request("DELETE", `/v1/templates/${name}`)).toMatchObject({ status: 200 });
const pruneNow = async () => Number(JSON.parse(await cli(daemon, "gc --now --json")).freed_bytes);

/** `gc --now` frees what it reports, and keeps used and undeleted artifacts. */
async function pruneArtifacts(): Promise<void> {
  const [used, undeleted] = await Promise.all(["used", "undeleted", "old"].map(createTemplate));
  await Promise.all(["undeleted", "old"].map(remove));
  await daemon.request("POST", `/v1/artifacts/${undeleted}/undelete`);
  expect((await daemon.cli(["gc"])).stderr).toContain("gc --now");
  await expectFreed([disk], 8, pruneNow);
  const left = (await daemon.items("/v1/artifacts")).map(({ artifact_id }) => artifact_id);
  expect(left).toEqual([used, undeleted].sort());
}

/** `gc --now` removes abandoned downloads, except a file that can be continued. */
async function pruneDownloads(): Promise<void> {
  const downloads = [[], ["rootfs.ext4"], ["rootfs.ext4", "have.bin"]];
  for (const [index, files] of downloads.entries()) {
    const dir = join(daemon.dataDir, "artifacts/partial", String(index).repeat(64));
    await mkdir(dir);
    for (const name of ["chunks.bin", ...files]) await writeFile(join(dir, name), "");
  }
  await pruneNow();
  expect(await daemon.names("artifacts/partial")).toEqual(["2".repeat(64)]);
}

/** A template is deleted while the catalog is read-only for lack of space. */
async function deleteWhileReadOnly(): Promise<void> {
  await fillUntilReadOnly(daemon, disk);
  // A collection that frees nothing must not leave the spare space to the other program.
  await cli(daemon, "gc");
  await fillUntilReadOnly(daemon, disk);
  await remove("used");
  await pruneNow();
  expect(readFreeMib(disk)).toBeGreaterThan(7.5);
}

/** A daemon starts on a full disk. */
async function startOnFullDisk(): Promise<void> {
  await daemon.stop();
  await disk.free();
  await daemon.start();
  await daemon.stop();
  await disk.fill();
  await daemon.start();
  expect(await daemon.items("/v1/templates")).toEqual([]);
}

/** Only the role admin ends the grace period of an earlier deletion. */
async function pruneAsWriter(): Promise<void> {
  await daemon.stop();
  await disk.free();
  await daemon.start();
  const id = await createTemplate("earlier");
  await remove("earlier");
  const { token } = JSON.parse(await cli(daemon, "token create --role write --json"));
  await cli(daemon, "gc --now --server", daemon.url, "--token", String(token));
  expect(await cli(daemon, "artifact list --json")).toContain(id);
  await pruneNow();
  expect(await cli(daemon, "artifact list --json")).not.toContain(id);
}

it("pruning gives space back, also on a full disk, and respects grace periods", async () => {
  await pruneArtifacts();
  await pruneDownloads();
  await deleteWhileReadOnly();
  await startOnFullDisk();
  await pruneAsWriter();
});
