/** The drivers' suite over the reference executable, the rootfs driver and the simulation's. */
import { beforeAll, describe, expect } from "vitest";
import { createRootfsDriver } from "../../../src/runtime/rootfs/driver.ts";
import { simDriver } from "../../simulation/daemon/driver.ts";
import { Machine, type HeldFile } from "../../simulation/daemon/machine.ts";
import { Disk } from "../../simulation/disk.ts";
import { Host, settle, World, type Faults } from "../../simulation/world.ts";
import { describeDamage } from "./damage.ts";
import { describeDriver } from "./suite.ts";
import { EXEC, host, reference, subject } from "./subjects.ts";

const ROOTFS = ["snapshot", "rollback", "pause", "fork", "commit", "transfer"] as const;

describe("exec, with the reference executable", () => {
  const capabilities = [...EXEC, "snapshot", "rollback", "transfer"] as const;
  describeDriver(reference([]), { capabilities, hasAgent: false, hasFolders: true });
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
