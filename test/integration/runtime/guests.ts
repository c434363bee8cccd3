/** Guests of one template under one driver, for the tests of a file. */
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, onTestFinished } from "vitest";
import { linkOrCopy } from "../../../src/system/files/file-copy.ts";
import type { DiskServer } from "../../../src/runtime/nbd/disk-server.ts";
import { QEMU_FORMAT } from "../../../src/runtime/qemu/format.ts";
import { findVms } from "../../../src/runtime/qemu/process/vm-process.ts";
import { FLAT_DISK } from "../../../src/runtime/vm/folders/vm-folder.ts";
import type {
  ContentStore,
  DriverSnapshot,
  GuestSpec,
  RuntimeDriver,
  VolumeImages,
} from "../../../src/domain/index.ts";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";
import { sharedFolder } from "../../support/shared.ts";
import { recordingLog } from "../../support/source-ports.ts";

/** Longer than a socket's path may be, with characters that separate QEMU's options. */
const LONG_PATH = ["d".repeat(60), "e,".repeat(30), "f".repeat(40)];

type About = Pick<Parameters<RuntimeDriver["importSnapshot"]>[0], "description" | "versions">;

export class Guests {
  readonly short: string;
  readonly dataDir: string;
  readonly log = recordingLog();
  /** Console output of the template's guest during its boot. */
  readonly consoleLines: string[] = [];
  readonly guest: GuestSpec;
  driver!: RuntimeDriver;
  content!: ContentStore;
  images!: VolumeImages;
  rootfsPath = "";
  /** For the next `openAgain`. */
  disks: DiskServer | undefined;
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
  /** Leaves out the base snapshots. */
  listSandboxFolders = (): string[] =>
    readdirSync(join(this.dataDir, "sandboxes")).filter((name) => name !== ".bases");
  templateDir = (id: string): string => join(this.dataDir, "templates", id);

  /** Boots a template of its own. */
  async start(): Promise<void> {
    await guestAssets();
    mkdirSync(this.dataDir, { recursive: true });
    this.rootfsPath = makeGuestRootfs(this.short, undefined, this.guest.architecture);
    await this.openAgain();
    const onLog = (line: string) => void this.consoleLines.push(line);
    this.template = await this.driver.makeSnapshot(this.bootOf("tpl", this.guest), { onLog });
  }

  /** Uses the template of that name, which the first file that needs it boots for the whole run. */
  async startShared(name: string): Promise<void> {
    await guestAssets();
    mkdirSync(this.dataDir, { recursive: true });
    await this.openAgain();
    const shared = await sharedFolder(`runtime-${name}`, async (dir) => {
      const rootfsPath = makeGuestRootfs(dir);
      const boot = { ...this.bootOf("tpl", this.guest), rootfsPath, dir: join(dir, "tpl") };
      const snapshot = await this.driver.makeSnapshot(boot);
      const { description, files, release } = await this.driver.exportSnapshot(snapshot);
      for (const { name, path } of files) await linkOrCopy(path, join(dir, name));
      await release?.();
      const about = { description, versions: snapshot.versions };
      writeFileSync(join(dir, "about.json"), JSON.stringify(about));
    });
    const about = JSON.parse(readFileSync(join(shared, "about.json"), "utf8")) as About;
    const files = [...QEMU_FORMAT.stateFiles, FLAT_DISK].map((file) => ({
      name: file,
      path: join(shared, file),
    }));
    this.rootfsPath = join(shared, "rootfs.ext4");
    const input = { ...this.bootOf("tpl", this.guest), ...about, files };
    this.template = await this.driver.importSnapshot(input);
  }

  /** Opens the driver again, as the next daemon would. */
  async openAgain(): Promise<void> {
    ({
      driver: this.driver,
      content: this.content,
      images: this.images,
    } = await openDriver(this.dataDir, {
      log: this.log,
      disks: this.disks,
      architecture: this.guest.architecture,
    }));
  }

  /** Arguments of `makeSnapshot` for a template. */
  bootOf = (templateId: string, guest: GuestSpec) => ({
    templateId,
    guest,
    rootfsPath: this.rootfsPath,
    dir: this.templateDir(templateId),
  });

  restore = async (sandboxId: string, snapshot = this.template, guest = this.guest) => {
    const dir = this.sandboxDir(sandboxId);
    // Tests compare the result with the driver's list, which does not repeat the largest size.
    const { maxSize, ...listed } = await this.driver.restore({ sandboxId, snapshot, guest, dir });
    return listed;
  };

  /** Takes a snapshot of a sandbox, which is removed after the test. */
  take = async (sandboxId: string, snapshotId: string): Promise<DriverSnapshot> => {
    const dir = this.templateDir(snapshotId);
    return this.keep(await this.driver.snapshotSandbox({ sandboxId, snapshotId, dir }));
  };

  /** Does the daemon's background work for a sandbox's id or a volume's path. */
  compact = (key: string) =>
    this.driver.layers!.compact(key, {
      sealsDiscards: true,
      withSpace: (_, work) => work(),
      signal: new AbortController().signal,
    });

  /** Removes the snapshot after the test. */
  keep = (snapshot: DriverSnapshot): DriverSnapshot => {
    this.taken.set(snapshot.snapshotId ?? snapshot.templateId, snapshot);
    return snapshot;
  };

  processes = async (): Promise<number[]> =>
    (await findVms([this.dataDir])).map(({ id }) => id.pid);

  async clear(): Promise<void> {
    for (const { sandboxId } of await this.driver.list()) await this.driver.remove(sandboxId);
    for (const snapshot of this.taken.values()) await this.driver.removeSnapshot(snapshot);
    this.taken.clear();
    await this.content.collect();
  }

  async end(): Promise<void> {
    await this.driver.close({ keepSandboxes: false });
    expect(await this.processes()).toEqual([]);
    rmSync(this.short, { recursive: true });
  }
}

function withHooks(guests: Guests, start: () => Promise<void>): Guests {
  beforeAll(start);
  afterEach(() => guests.clear());
  afterAll(() => guests.end());
  return guests;
}

/** Boots the template before the tests of a file, and removes everything after them. */
export function bootGuests(guest: GuestSpec): Guests {
  const guests = new Guests(guest);
  return withHooks(guests, () => guests.start());
}

const RUN_SCRIPT = "httpd -p 80 -h /srv; until [ -s /srv/end ]; do sleep 0.1; done; . /srv/end";
const SHARED = {
  web: webGuest(),
  /** A web server, and a command that runs the file /srv/end as soon as it exists, and exits. */
  scripted: webGuest({ command: ["/bin/sh", "-c"], args: [RUN_SCRIPT] }),
};

/** Like `bootGuests`, with a template that all files share. */
export function shareGuests(name: keyof typeof SHARED = "web"): Guests {
  const guests = new Guests(SHARED[name]);
  return withHooks(guests, () => guests.startShared(name));
}

/** Runs a line of shell in the sandbox, and returns what it prints. */
export async function shell(driver: RuntimeDriver, sandboxId: string, line: string, user = "") {
  const argv = ["/bin/busybox", "sh", "-c", `exec 2>&1; ${line}`];
  const access = await driver.guest(sandboxId);
  const output = (await access.start({ argv, env: [], user, workingDir: "/" })).output();
  for (let text = ""; ;) {
    const next = await output.next();
    if (next.done === true) return text;
    text += Buffer.from(next.value.bytes).toString();
  }
}

/** Prepares one warm VM for the images that start with this guest's size. */
export async function warmBase(driver: RuntimeDriver, guest: GuestSpec): Promise<void> {
  const options = { signal: new AbortController().signal, beforeBoot: () => Promise.resolve() };
  const kind = await driver.prepareBase!(guest, options);
  onTestFinished(() => driver.warm(kind.snapshot, kind.guest, 0));
  await driver.warm(kind.snapshot, kind.guest, 1);
}
