/** A file system of a few MiB on a loop device, for a daemon that is to run out of disk space. */
import { execFileSync, spawnSync } from "node:child_process";
import { statSync, truncateSync } from "node:fs";
import { mkdir, mkdtemp, open, rm, statfs, truncate } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

const MAX_FILL_ATTEMPTS = 10;

const run = (program: string, ...args: string[]): void =>
  void execFileSync(program, args, { stdio: "pipe" });

export class SmallDisk {
  readonly #folder: string;
  readonly #options: string;
  readonly path: string;

  private constructor(folder: string, options: string) {
    this.#options = options;
    this.#folder = folder;
    this.path = join(folder, "mount");
  }

  /** Commits its journal only on request, so that a power cut loses the same on every machine. */
  static makeForPowerCuts = (bytes: number) => SmallDisk.make(bytes, "ext4", "loop,commit=600");

  static async make(
    bytes: number,
    type: "ext4" | "btrfs" = "ext4",
    options = "loop",
  ): Promise<SmallDisk> {
    const disk = new SmallDisk(await mkdtemp(join(tmpdir(), "tc-disk-")), options);
    const image = join(disk.#folder, "image");
    await mkdir(disk.path);
    await (await open(image, "w")).close();
    await truncate(image, bytes);
    run(`mkfs.${type}`, "-q", ...(type === "ext4" ? ["-m", "0"] : []), image);
    run("mount", "-o", options, image, disk.path);
    return disk;
  }

  /** Fills the disk until only `leftBytes` are free. */
  async fill(leftBytes = 0): Promise<void> {
    if (leftBytes > 0) return this.#allocateAllBut(leftBytes);
    const file = await open(join(this.path, "filler"), "a");
    try {
      for (let bytes = 1024 * 1024; bytes >= 1;) {
        const { bytesWritten } = await file
          .write(Buffer.alloc(bytes, 1))
          .catch(() => ({ bytesWritten: 0 }));
        if (bytesWritten === 0) bytes = bytes === 1 ? 0 : Math.ceil(bytes / 8);
      }
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async #allocateAllBut(leftBytes: number): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      // btrfs reports the space of data that is not flushed yet as free.
      this.sync();
      const { bavail, bsize } = await statfs(this.path);
      try {
        return this.resizeFiller(this.fillerBytes + bavail * bsize - leftBytes);
      } catch (error) {
        // A daemon may have written more than `leftBytes` since the measurement.
        if (attempt === MAX_FILL_ATTEMPTS) throw error;
      }
    }
  }

  get fillerBytes(): number {
    return statSync(join(this.path, "filler"), { throwIfNoEntry: false })?.size ?? 0;
  }

  /** Changes the size of the file that fills the disk, without freeing its space in between. */
  resizeFiller(bytes: number): void {
    const path = join(this.path, "filler");
    if (bytes > this.fillerBytes) run("fallocate", "-l", `${bytes}`, path);
    else if (bytes < this.fillerBytes) truncateSync(path, bytes);
  }

  async free(): Promise<void> {
    await rm(join(this.path, "filler"), { force: true });
  }

  /** Makes every write fail, also to open files, or ends that. */
  refuseWrites(refuse: boolean): void {
    // The exit code says nothing: sockets have no flags, and files come and go.
    spawnSync("chattr", ["-R", "-f", refuse ? "+i" : "-i", this.path]);
  }

  sync(): void {
    run("sync", "--file-system", this.path);
  }

  /** Stops the file system as a device error does. Data that was not flushed is lost. */
  fail(): void {
    run("mount", "-o", "remount,abort", this.path);
  }

  /** Mounts the disk again as a reboot does. No process may be using it. */
  remount(): void {
    run("umount", this.path);
    run("mount", "-o", this.#options, join(this.#folder, "image"), this.path);
  }

  /** Like `remount`, also if another test's mount namespace has kept the failed file system. */
  mountCopy(): void {
    const image = join(this.#folder, "image");
    run("umount", "--lazy", this.path);
    if (execFileSync("losetup", ["--associated", image]).length > 0) {
      run("cp", "--sparse=always", image, `${image}.new`);
      run("mv", `${image}.new`, image);
    }
    run("mount", "-o", this.#options, image, this.path);
  }

  /** Loses what was not flushed. End the processes that use the disk first. */
  cutPower(): void {
    this.fail();
    this.mountCopy();
  }

  async remove(): Promise<void> {
    run("umount", "--lazy", this.path);
    await rm(this.#folder, { recursive: true, force: true });
  }
}
