/** Guests of one template under one driver, for the tests of a file. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { findVms } from "../../../src/daemon/runtime/qemu/vm-process.ts";
import type { DriverSnapshot, GuestSpec, RuntimeDriver } from "../../../src/domain/index.ts";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";

/** Longer than a socket's path may be, with characters that separate QEMU's options. */
const LONG_PATH = ["d".repeat(60), "e,".repeat(30), "f".repeat(40)];

export class Guests {
  readonly short: string;
  readonly dataDir: string;
  readonly log = recordingLog();
  /** Console output of the template's guest during its boot. */
  readonly consoleLines: string[] = [];
  readonly guest: GuestSpec;
  driver!: RuntimeDriver;
  rootfsPath = "";
  template!: DriverSnapshot;
  /** Snapshots to remove after the test, by id. */
  readonly taken = new Map<string, DriverSnapshot>();

  /** @param under existing folder for all files */
  constructor(guest: GuestSpec, under = tmpdir()) {
    this.guest = guest;
    this.short = mkdtempSync(join(under, "tc-qemu-"));
    this.dataDir = join(this.short, ...LONG_PATH);
  }

  sandboxDir = (id: string): string => join(this.dataDir, "sandboxes", id);
  templateDir = (id: string): string => join(this.dataDir, "templates", id);

  async start(): Promise<void> {
    await guestAssets();
    mkdirSync(this.dataDir, { recursive: true });
    this.rootfsPath = makeGuestRootfs(this.short);
    await this.openAgain();
    const onLog = (line: string) => void this.consoleLines.push(line);
    this.template = await this.driver.makeSnapshot(this.bootOf("tpl", this.guest), { onLog });
  }

  /** Opens the driver again, as the next daemon would. */
  async openAgain(): Promise<void> {
    ({ driver: this.driver } = await openDriver(this.dataDir, { log: this.log }));
  }

  /** Arguments of `makeSnapshot` for a template. */
  bootOf = (templateId: string, guest: GuestSpec) => ({
    templateId,
    guest,
    rootfsPath: this.rootfsPath,
    dir: this.templateDir(templateId),
  });

  restore = (sandboxId: string, snapshot = this.template, guest = this.guest) =>
    this.driver.restore({ sandboxId, snapshot, guest, dir: this.sandboxDir(sandboxId) });

  /** Takes a snapshot of a sandbox, which is removed after the test. */
  take = async (sandboxId: string, snapshotId: string): Promise<DriverSnapshot> => {
    const dir = this.templateDir(snapshotId);
    return this.keep(await this.driver.snapshotSandbox({ sandboxId, snapshotId, dir }));
  };

  /** Removes the snapshot after the test. */
  keep = (snapshot: DriverSnapshot): DriverSnapshot => {
    this.taken.set(snapshot.snapshotId ?? snapshot.templateId, snapshot);
    return snapshot;
  };

  processes = async (): Promise<number[]> =>
    (await findVms([this.dataDir])).map(({ id }) => id.pid);

  async clear(): Promise<void> {
    for (const { sandboxId } of await this.driver.list()) await this.driver.stop(sandboxId);
    for (const snapshot of this.taken.values()) await this.driver.removeSnapshot(snapshot);
    this.taken.clear();
  }

  async end(): Promise<void> {
    await this.driver.close({ keepSandboxes: false });
    expect(await this.processes()).toEqual([]);
    rmSync(this.short, { recursive: true });
  }
}

/** Boots the template before the tests of a file, and removes everything after them. */
export function bootGuests(guest = webGuest()): Guests {
  const guests = new Guests(guest);
  beforeAll(() => guests.start());
  afterEach(() => guests.clear());
  afterAll(() => guests.end());
  return guests;
}
