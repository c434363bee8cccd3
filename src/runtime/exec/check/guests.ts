/** Conformance checks of booting, snapshotting, restoring and stopping guests. */
import { join } from "node:path";
import { SCHEMA_VERSION } from "../contract.ts";
import { assertRefused, callExpectingError } from "./calls.ts";
import {
  FROZEN,
  Violation,
  type Check,
  type CheckContext,
  type Frozen,
  type Running,
} from "./context.ts";

/** @throws Violation unless `list` reports the instance with this generation and the same ports */
export async function assertListed(
  on: CheckContext,
  { instance, ports }: Running,
  generation: number,
): Promise<void> {
  const other = { id: "check-other", dir: join(on.dir, "instances/check-other/instance") };
  const [found, ...more] = await on.listed(instance, other);
  if (found?.id !== instance.id) throw new Violation("list omits a running instance");
  if (more.length > 0) throw new Violation(`list reports ${more[0]?.id ?? ""}, which never ran`);
  if (found.generation !== generation) {
    throw new Violation(`list reports generation ${found.generation}, not ${generation}`);
  }
  for (const port of on.guest.exposedPorts) {
    const [is, was] = [found.ports[port], ports[port]];
    if (is?.host === was?.host && is?.port === was?.port) continue;
    throw new Violation(`list reports another address for port ${port}`);
  }
}

async function assertNotListed(on: CheckContext, running: Running, when: string): Promise<void> {
  for (let tries = 50; tries > 0; tries--) {
    if ((await on.listed(running.instance)).length === 0) return;
    await on.clock.sleep(100);
  }
  throw new Violation(`list still reports an instance that was ${when}`);
}

const hashSnapshot = (on: CheckContext, { dir, files }: Frozen) =>
  on.hashFiles(...files.map((name) => join(dir, name)));

const BOOT_CHECKS: readonly Check[] = [
  {
    id: "boot",
    rule: "boots a guest, and reports the address of each of its ports",
    run: (on) => on.booted(),
  },
  {
    id: "boot-runs-on",
    rule: "a guest keeps running after the call, and answers HTTP",
    run: async (on) => on.ready(await on.booted()),
  },
  {
    id: "list",
    rule: "list reports running instances with generation and ports, and no others",
    run: async (on) => assertListed(on, await on.booted(), 1),
  },
  {
    id: "usage",
    rule: "usage counts processes and memory",
    async run(on) {
      const { instance } = await on.booted();
      const response = await on.executable.call("usage", { instances: [instance] });
      if (response.processes > 0 && response.memory_bytes > 0) return;
      throw new Violation(`${response.processes} processes with ${response.memory_bytes} bytes`);
    },
  },
  {
    id: "snapshot",
    rule: "snapshot reports all files that it made, and no others",
    run: (on) => on.template(),
  },
  {
    id: "stop",
    rule: "stop leaves no process of the instance running",
    async run(on) {
      await on.template();
      await on.assertNoProcess((await on.booted()).instance.dir, "after stop");
    },
  },
  {
    id: "stop-again",
    rule: "stopping an instance that is not running, or never ran, succeeds",
    async run(on) {
      await on.template();
      await on.stop((await on.booted()).instance);
      await on.stop(await on.instance());
    },
  },
  {
    id: "not-running",
    rule: "snapshot refuses an instance that is not running with not_running",
    async run(on) {
      const instance = await on.instance();
      const snapshot = { dir: join(instance.dir, "..") };
      const request = { instance, snapshot, live: false };
      assertRefused(await callExpectingError(on, "snapshot", request, instance.dir), "not_running");
    },
  },
];

const RESTORE_CHECKS: readonly Check[] = [
  {
    id: "restore",
    rule: "restore starts the guest in its saved state, even if the snapshot's folder was moved",
    async run(on) {
      const running = await on.running();
      await on.assertNote(running, FROZEN, "after the restore");
      await on.stop(running.instance);
    },
  },
  {
    id: "side-by-side",
    rule: "several guests can start from one snapshot at the same time, each with its own state",
    async run(on) {
      const from = await on.template();
      const [running, two] = await Promise.all([on.restore(from), on.restore(from)]);
      await on.ready(running);
      await on.ready(two);
      await on.note(running, "one");
      await on.note(two, "two");
      await on.assertNote(running, "one", "with another beside it");
      for (const { instance } of [running, two]) await on.stop(instance);
    },
  },
  {
    id: "snapshot-unchanged",
    rule: "guests do not change the snapshot they were started from",
    async run(on) {
      const from = await on.template();
      const before = await hashSnapshot(on, from);
      const running = await on.running();
      await on.ready(running);
      await on.note(running, "changed");
      await on.stop(running.instance);
      if ((await hashSnapshot(on, from)) !== before) throw new Violation("its files have changed");
    },
  },
  {
    id: "killed",
    rule: "list omits a guest that has ended by itself",
    async run(on) {
      const running = await on.running();
      if (running.pid === undefined) return;
      process.kill(running.pid, "SIGKILL");
      await assertNotListed(on, running, "killed");
      await on.stop(running.instance);
    },
  },
  {
    id: "unusable",
    rule: "restore refuses a snapshot with damaged files, and leaves nothing running",
    async run(on) {
      const instance = await on.instance();
      const request = on.restoreRequest(instance, await on.damaged(await on.template()));
      assertRefused(
        await callExpectingError(on, "restore", request, instance.dir),
        "snapshot_unusable",
      );
      await on.assertNoProcess(instance.dir, "after the refusal");
    },
  },
  {
    id: "terminate",
    rule: "ends a call within 5 s of SIGTERM",
    async run(on) {
      const { outcome } = await cutBoot(on);
      if (outcome.signal === "SIGKILL") throw new Violation("it had to be killed");
    },
  },
  {
    id: "cut-off",
    rule: "stop leaves no process of an interrupted boot running",
    async run(on) {
      const { instance } = await cutBoot(on);
      await on.stop(instance);
      await on.assertNoProcess(instance.dir, "after stop");
    },
  },
];

/** Interrupts a boot after half of the time that the first boot took. */
async function cutBoot(on: CheckContext) {
  await on.booted();
  const instance = await on.instance();
  const request = { schema_version: SCHEMA_VERSION, ...on.bootRequest(instance) };
  const limitMs = Math.max(1, Math.round(on.bootMs / 2));
  const outcome = await on.executable.run("boot", request, { dir: instance.dir, limitMs });
  return { instance, outcome };
}

export const GUEST_CHECKS: readonly Check[] = [...BOOT_CHECKS, ...RESTORE_CHECKS];
