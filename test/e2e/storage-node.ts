/** A real daemon whose data folder is a small ext4 file system that the tests fill. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtemp, open, rm, statfs, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestDaemon, type Job, type Row } from "../support/daemon.ts";

export const MIB = 1024 ** 2;
/** Size of each of the two images. */
export const DATA_BYTES = 30 * MIB;

export class StorageNode {
  readonly #dir: string;
  readonly daemon: TestDaemon;
  /** Occupies disk space. */
  readonly filler: string;

  private constructor(dir: string, daemon: TestDaemon) {
    this.#dir = dir;
    this.daemon = daemon;
    this.filler = join(daemon.dataDir, "filler");
  }

  static async start(): Promise<StorageNode> {
    const dir = await mkdtemp(join(tmpdir(), "tc-storage-"));
    for (const name of ["first", "second"]) {
      const file = { path: "data", type: "file" as const, content: randomBytes(DATA_BYTES) };
      await assembleOciLayout(join(dir, name), { layers: [{ entries: [file] }], tag: "demo" });
    }
    const image = join(dir, "disk.img");
    await writeFile(image, "");
    await truncate(image, 256 * MIB);
    execFileSync("mkfs.ext4", ["-q", "-F", "-m", "1", image]);
    const flags = ["--artifact-grace", "1h", "--orphan-grace", "1s"];
    const thresholds = ["--storage-thresholds", "70,85,95"];
    const daemon = await TestDaemon.make("rootfs", [...flags, ...thresholds]);
    execFileSync("mount", ["-o", "loop", image, daemon.dataDir]);
    await daemon.start();
    return new StorageNode(dir, daemon);
  }

  async remove(): Promise<void> {
    await this.daemon.kill();
    execFileSync("umount", [this.daemon.dataDir]);
    await this.daemon.remove();
    await rm(this.#dir, { recursive: true, force: true });
  }

  /** The daemon's current report about its disk. */
  async storage(): Promise<Row> {
    return (await this.daemon.items("/v1/storage?refresh=true"))[0] as Row;
  }

  /** Fills the disk up to this percentage. */
  async fillTo(percent: number): Promise<void> {
    const { bsize, blocks, bfree, bavail } = await statfs(this.daemon.dataDir);
    const used = blocks - bfree;
    const more = Math.floor(((used + bavail) * percent) / 100) - used;
    const file = await open(this.filler, "a");
    await file.write(Buffer.alloc(more * bsize, 1));
    await file.sync();
    await file.close();
  }

  request(name: "first" | "second"): Row {
    return { source_image_ref: `oci:${join(this.#dir, name)}:demo`, writable_layer_size: "64Mi" };
  }

  /** Returns the ended job of a template from that image. */
  async make(name: "first" | "second"): Promise<Job> {
    return this.daemon.ended((await this.daemon.submit(this.request(name))).job_id);
  }

  /** Actions that a collection would take now. */
  async plan(): Promise<Row> {
    return (await this.daemon.request("POST", "/v1/gc?dry_run=true")).body;
  }

  async metrics(): Promise<string> {
    return (await this.daemon.fetch(this.daemon.url, "/metrics")).text();
  }
}
