/** A daemon with unreadable records, or with a disk that is mounted late, removes nothing. */
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Level } from "level";
import { afterEach, beforeEach, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";

let dir: string;
let disk: string;
let daemon: TestDaemon;
let snapshotId = "";
let templateId = "";

const flags = ["--artifact-grace", "0s", "--orphan-grace", "0s"];

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-kept-"));
  await assembleDemoImage(join(dir, "image"));
  daemon = await TestDaemon.make("rootfs", flags);
  disk = join(dir, "disk");
  await mkdir(disk);
  mount();
  await daemon.start();
  const image = { source_image_ref: `oci:${join(dir, "image")}:demo`, writable_layer_size: "64Mi" };
  const job = await daemon.ended((await daemon.submit(image)).job_id);
  expect(job).toMatchObject({ status: "READY" });
  templateId = job.template_id;
  const sandbox = { template_id: templateId, sandbox_id: "sb-1" };
  expect(await daemon.request("POST", "/v1/sandboxes", sandbox)).toMatchObject({ status: 201 });
  const taken = await daemon.request("POST", "/v1/sandboxes/sb-1/snapshots", {});
  expect(taken).toMatchObject({ status: 201, body: { status: "READY" } });
  snapshotId = String(taken.body["snapshot_id"]);
  expect(await daemon.request("DELETE", "/v1/sandboxes/sb-1")).toMatchObject({ status: 204 });
});

afterEach(async () => {
  await daemon.kill();
  unmount();
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

const mount = () => void execFileSync("mount", ["--bind", disk, daemon.dataDir]);
const unmount = () => void execFileSync("umount", [daemon.dataDir]);

/** Changes a row while the daemon is down. */
async function rewrite(key: string, value: string): Promise<void> {
  const level = new Level(join(daemon.dataDir, "catalog"));
  await level.put(key, value);
  await level.close();
}
it("opens the disk that is mounted over the folder it was started on", async () => {
  await daemon.stop();
  const before = (await readdir(join(daemon.dataDir, "templates"))).sort();
  unmount();
  await daemon.start();
  expect(await daemon.items("/v1/templates")).toEqual([]);
  mount();
  await waitFor("the template and the snapshot of the disk", async () => {
    const response = await daemon.request("GET", "/v1/templates").catch(() => undefined);
    return (response?.body["items"] as Row[] | undefined)?.length === 2;
  });
  await daemon.says("the data folder is on another filesystem");
  expect((await readdir(join(daemon.dataDir, "templates"))).sort()).toEqual(before);
});

it("does not start with data of a newer release, and starts after it was removed", async () => {
  await daemon.stop();
  const key = `01!template\0${snapshotId}\0@cluster`;
  const level = new Level(join(daemon.dataDir, "catalog"));
  const text = (await level.get(key)) ?? "";
  await level.close();
  await rewrite(key, text.replace("1:", "2:"));
  await expect(daemon.start()).rejects.toThrow(
    new RegExp(
      `template/${snapshotId} was stored in version 2, .* install the newer release again`,
    ),
  );
  await rewrite(key, text);
  await daemon.start();
  expect(await daemon.get(`/v1/snapshots/${snapshotId}`)).toMatchObject({ status: "READY" });
});

it("keeps files whose record cannot be read, until the record is dropped", async () => {
  await daemon.stop();
  for (const id of [snapshotId, templateId]) {
    await rewrite(`01!template\0${id}\0@cluster`, "1:{torn");
  }
  // No record names the snapshot now.
  await rm(join(daemon.dataDir, "templates", snapshotId, ".record.json"));
  await daemon.start();
  const folders = await daemon.names("templates");
  const bytes = await daemon.names("artifacts/sha256");
  expect(folders).toContain(snapshotId);
  expect(folders).toHaveLength(2);
  expect(bytes).toHaveLength(1);
  expect(await daemon.request("POST", "/v1/gc")).toMatchObject({ status: 200 });
  const doctor = await daemon.cli(["doctor"]);
  for (const id of [snapshotId, templateId]) {
    expect(doctor.stdout).toContain(`templatecenter gc --remove catalog/template/${id}`);
  }
  expect(await daemon.names("templates")).toEqual(folders);
  expect(await daemon.names("artifacts/sha256")).toEqual(bytes);

  expect(await daemon.cli(["tpl", "delete", templateId])).toMatchObject({ code: 0 });
  await waitFor("the replica to go", async () => {
    return (await daemon.names("templates")).join() === snapshotId;
  });
  expect(await daemon.names("artifacts/sha256")).toEqual(bytes);
  const removed = await daemon.cli(["gc", "--remove", `catalog/template/${snapshotId}`]);
  expect(removed).toMatchObject({ code: 0, stdout: expect.stringContaining("removed") });
  await waitFor("the bytes to go", async () => {
    await daemon.request("POST", "/v1/gc");
    return (
      [await daemon.names("templates"), await daemon.names("artifacts/sha256")].flat().length === 0
    );
  });
});
