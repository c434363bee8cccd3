/** Guest assets of one test node. A test changes their versions as an upgrade would. */
import { cpSync, mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { guestDir } from "./daemon.ts";

const RECORD = "guest.json";

export interface GuestVersions {
  guest_image_version: string;
  agent_version: string;
  kernel_version: string;
}

export const readGuestVersions = (dir: string): GuestVersions =>
  JSON.parse(readFileSync(join(dir, RECORD), "utf8")) as GuestVersions;

/** A folder for `--guest-dir`: the host's own assets with a separate version record. */
export class TestGuestDir {
  readonly dir: string;

  constructor(dir: string) {
    this.dir = dir;
    mkdirSync(dir, { recursive: true });
    for (const name of ["vmlinuz", "initramfs.cpio"]) {
      symlinkSync(join(guestDir, name), join(dir, name));
    }
    cpSync(join(guestDir, RECORD), join(dir, RECORD));
  }

  get versions(): GuestVersions {
    return readGuestVersions(this.dir);
  }

  /** Sets the versions used from the next boot on, as `guest install --refresh` does. */
  set(versions: Partial<GuestVersions>): void {
    const path = join(this.dir, RECORD);
    writeFileSync(`${path}.new`, JSON.stringify({ ...this.versions, ...versions }));
    renameSync(`${path}.new`, path);
  }

  /** Hides the version record; without it, no guest can boot from this folder. */
  hide(): void {
    renameSync(join(this.dir, RECORD), join(this.dir, "hidden"));
  }

  show(): void {
    renameSync(join(this.dir, "hidden"), join(this.dir, RECORD));
  }
}
