/** Conformance checks of the optional capabilities: live snapshots, rollback, transfer, remove. */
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
import { assertListed } from "./guests.ts";

const LIVE_CHECKS: readonly Check[] = [
  {
    id: "live-runs-on",
    rule: "an instance keeps running after a live snapshot",
    needs: "live_snapshot",
    async run(on) {
      const running = await on.running();
      await on.ready(running);
      await on.note(running, "live");
      await on.freeze(running.instance, true);
      await assertListed(on, running, 1);
      await on.assertNote(running, "live", "after the snapshot");
      await on.stop(running.instance);
    },
  },
  {
    id: "live-state",
    rule: "a live snapshot holds the instance's state at that moment",
    needs: "live_snapshot",
    async run(on) {
      const running = await on.running();
      await on.ready(running);
      await on.note(running, "then");
      const made = await on.freeze(running.instance, true);
      await on.note(running, "later");
      const two = await on.restore(made);
      await on.assertNote(two, "then", "in the instance started from it");
      for (const { instance } of [running, two]) await on.stop(instance);
    },
  },
  {
    id: "recover-idle",
    rule: "recover changes nothing when no call was interrupted",
    needs: "live_snapshot",
    async run(on) {
      const running = await on.running();
      if ((await recover(on, running)).generation !== 1)
        throw new Violation("it is not generation 1");
      await assertListed(on, running, 1);
      await on.stop(running.instance);
    },
  },
];

async function recover(on: CheckContext, { instance }: Running) {
  const response = await on.executable.call("recover", { instance }, { dir: instance.dir });
  if (response.instance === null)
    throw new Violation("recover reports that the instance is not running");
  return response.instance;
}

const rollbackRequest = (on: CheckContext, running: Running, from: Frozen, generation: number) => ({
  ...on.restoreRequest(running.instance, from, generation),
  ports: running.ports,
});

async function rollBack(on: CheckContext, running: Running, generation: number): Promise<Running> {
  const request = rollbackRequest(on, running, await on.template(), generation);
  const began = on.clock.monotonic();
  const response = await on.executable.call("rollback", request, { dir: running.instance.dir });
  on.rollbackMs = on.clock.monotonic() - began;
  return { instance: running.instance, ...response.instance };
}

/** Starts an instance and changes its state after the snapshot. */
async function movedOn(on: CheckContext): Promise<Running> {
  const running = await on.running();
  await on.ready(running);
  await on.note(running, "later");
  return running;
}

const ROLLBACK_CHECKS: readonly Check[] = [
  {
    id: "rollback",
    rule: "rollback restores the saved state, with the same host ports and the new generation",
    needs: "rollback",
    async run(on) {
      const running = await movedOn(on);
      const back = await rollBack(on, running, 2);
      await on.assertNote(back, FROZEN, "after the rollback");
      await assertListed(on, running, 2);
      await on.stop(running.instance);
    },
  },
  {
    id: "rollback-unusable",
    rule: "a rollback to a damaged snapshot is refused, and the instance keeps running unchanged",
    needs: "rollback",
    async run(on) {
      const running = await movedOn(on);
      const from = await on.damaged(await on.template());
      const request = rollbackRequest(on, running, from, 2);
      const outcome = await callExpectingError(on, "rollback", request, running.instance.dir);
      assertRefused(outcome, "snapshot_unusable");
      await assertListed(on, running, 1);
      await on.assertNote(running, "later", "after the refusal");
      await on.stop(running.instance);
    },
  },
  {
    id: "rollback-cut",
    rule: "recover completes or undoes an interrupted rollback, and reports which",
    needs: "rollback",
    async run(on) {
      const running = await movedOn(on);
      await rollBack(on, running, 2);
      for (const [index, share] of [0.25, 0.5, 0.75].entries()) {
        await on.ready(running);
        await on.note(running, "later");
        const before = (await on.listed(running.instance))[0]?.generation ?? 0;
        const generation = 3 + index;
        const from = await on.template();
        const request = rollbackRequest(on, running, from, generation);
        const limitMs = Math.max(1, Math.round(on.rollbackMs * share));
        const input = { schema_version: SCHEMA_VERSION, ...request };
        await on.executable.run("rollback", input, { dir: running.instance.dir, limitMs });
        const found = (await recover(on, running)).generation;
        if (found !== before && found !== generation) {
          throw new Violation(
            `recover reports generation ${found}, neither the old nor the new one`,
          );
        }
        await assertListed(on, running, found);
        await on.assertNote(running, found === generation ? FROZEN : "later", "after recover");
      }
      await on.stop(running.instance);
    },
  },
];

const TRANSFER_CHECKS: readonly Check[] = [
  {
    id: "transfer",
    rule: "an exported snapshot can be imported into another folder and started there",
    needs: "transfer",
    async run(on) {
      const made = await on.template();
      const { files, description } = await on.executable.call("export", { snapshot: made });
      const there = await on.copied({ ...made, files, description });
      const request = { snapshot: there, rootfs_path: on.rootfsPath };
      const response = await on.executable.call("import", request);
      const running = await on.restore({ dir: there.dir, ...response });
      await on.assertNote(running, FROZEN, "in the imported snapshot");
      await on.stop(running.instance);
    },
  },
  {
    id: "import-unusable",
    rule: "import refuses damaged files",
    needs: "transfer",
    async run(on) {
      const snapshot = await on.damaged(await on.template());
      const request = { snapshot, rootfs_path: on.rootfsPath };
      assertRefused(await callExpectingError(on, "import", request, on.dir), "snapshot_unusable");
    },
  },
];

const REMOVE_CHECKS: readonly Check[] = [
  {
    id: "remove",
    rule: "removing a snapshot twice succeeds",
    needs: "remove_snapshot",
    async run(on) {
      const snapshot = await on.copied(await on.template());
      await on.executable.call("remove", { snapshot });
      await on.executable.call("remove", { snapshot });
    },
  },
];

export const OPTIONAL_CHECKS: readonly Check[] = [
  ...LIVE_CHECKS,
  ...ROLLBACK_CHECKS,
  ...TRANSFER_CHECKS,
  ...REMOVE_CHECKS,
];
