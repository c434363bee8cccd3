/** The drivers' suite over the reference executable, the rootfs driver and the simulation's. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect } from "vitest";
import { readManifest } from "../../../src/daemon/host/bulk/file-manifest.ts";
import { realClock } from "../../../src/daemon/host/effects/clock.ts";
import { realRandom } from "../../../src/daemon/host/effects/random.ts";
import { CAPABILITIES } from "../../../src/daemon/runtime/exec/contract.ts";
import { ExecDriver } from "../../../src/daemon/runtime/exec/driver.ts";
import { createRootfsDriver } from "../../../src/daemon/runtime/rootfs/driver.ts";
import type { DriverSandbox, DriverSnapshot, RuntimeDriver } from "../../../src/domain/index.ts";
import { simDriver } from "../../simulation/daemon/driver.ts";
import { Machine, type HeldFile } from "../../simulation/daemon/machine.ts";
import { Disk } from "../../simulation/disk.ts";
import { Host, settle, World, type Faults } from "../../simulation/world.ts";
import { processesBelow } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { webGuest } from "../../support/guest.ts";
import { longSuite } from "../../support/long.ts";
import { recordingLog } from "../../support/source-ports.ts";
import { describeDamage } from "./damage.ts";
import { describeCapabilities, describeDriver, type Subject } from "./suite.ts";

type Open = (dirs: {
  root: string;
  sandboxesDir: string;
  templatesDir: string;
}) => Promise<RuntimeDriver>;

/** Opens the driver with a template before the tests of a group, and removes all after them. */
function subject(open: Open, more: Pick<Subject, "note" | "receive"> = {}): Subject {
  const root = mkdtempSync(join(tmpdir(), "tc-driver-"));
  const [sandboxesDir, templatesDir] = [join(root, "sandboxes"), join(root, "templates")];
  const on = {
    ...more,
    driver: undefined as unknown as RuntimeDriver,
    template: undefined as unknown as DriverSnapshot,
    guest: webGuest({ probe: { ...webGuest().probe!, path: "/" } }),
    rootfsPath: join(root, "rootfs.ext4"),
    sandboxDir: (id: string) => join(sandboxesDir, id),
    templateDir: (id: string) => join(templatesDir, id),
    async openAgain() {
      on.driver = await open({ root, sandboxesDir, templatesDir });
    },
  };
  beforeAll(async () => {
    const { guest, rootfsPath } = on;
    for (const dir of [sandboxesDir, templatesDir]) mkdirSync(dir);
    writeFileSync(rootfsPath, "a root filesystem");
    more.receive?.(rootfsPath);
    await on.openAgain();
    const dir = on.templateDir("tpl");
    on.template = await on.driver.makeSnapshot({ templateId: "tpl", rootfsPath, guest, dir });
  });
  afterAll(async () => {
    await on.driver.close({ keepSandboxes: false });
    expect(readdirSync(sandboxesDir)).toEqual([]);
    expect(await processesBelow(root)).toEqual([]);
    rmSync(root, { recursive: true });
  });
  return on;
}

const host = { clock: realClock, random: realRandom, log: recordingLog(), readManifest };

function reference(without: readonly string[]): Subject {
  const note = async ({ ports }: DriverSandbox, word = "") =>
    (await fetch(`http://${ports["80"]!.host}:${ports["80"]!.port}/note?${word}`)).text();
  const open: Open = async (dirs) =>
    ExecDriver.open({ ...host, ...dirs, path: await referenceDriver(dirs.root, without) });
  return subject(open, { note });
}

const EXEC = ["runsGuests", "isolation", "guestAccess"] as const;
const ROOTFS = ["snapshot", "rollback", "pause", "fork", "commit", "transfer"] as const;

describe("exec, with the reference executable", () => {
  const capabilities = [...EXEC, "snapshot", "rollback", "transfer"] as const;
  describeDriver(reference([]), { capabilities, hasAgent: false, hasFolders: true });
});

longSuite("exec, with an executable that offers nothing optional", () => {
  const traits = { capabilities: EXEC, hasAgent: false, hasFolders: true };
  describeCapabilities(reference(CAPABILITIES), traits);
});

longSuite("exec, with damaged files", () => {
  describeDamage(reference([]), { running: /^sandbox\.json/ });
});

describe("rootfs", () => {
  const on = subject((dirs) => Promise.resolve(createRootfsDriver({ ...host, ...dirs })));
  describeDriver(on, { capabilities: [...ROOTFS, "move"], hasAgent: false, hasFolders: true });
  describeDamage(on, { running: /json$/, paused: /json$/, snapshot: /json$/ });
});

describe("the simulation's driver", () => {
  const world = new World(1, { drift: 0, skewMs: 0 } as Faults);
  const ignore = () => undefined;
  const events = { fail: expect.unreachable, removesBytes: ignore, removesSnapshot: ignore };
  const machine = new Machine(new Host(world, "a"), new Disk(), events, { effects: 0 });
  const done = new AbortController();
  beforeAll(() => {
    void (async () => {
      while (!done.signal.aborted) {
        await world.runUntil(world.now + 1_000, ignore);
        await settle();
      }
    })();
    return () => done.abort();
  });
  const receive = (path: string) => void machine.files.set(path, {} as HeldFile);
  const on = subject(() => Promise.resolve(simDriver(machine)), { receive });
  describeDriver(on, { capabilities: [...ROOTFS, "onDemand"], hasAgent: false, hasFolders: false });
});
