/** Tests a build that takes over before the only node with its base is known to be dead. */
import { once } from "node:events";
import { expect, test } from "vitest";
import {
  createStepBuilds,
  type StepBuildHooks,
  type StepBuildDeps,
} from "../../../../../src/daemon/control/builds/step-builds.ts";
import { toCapabilities, type JobRecord } from "../../../../../src/domain/index.ts";
import { manualClock } from "../../../../support/storage.ts";

test("a build stops fetching its base when the holder is lost, and makes it again", async () => {
  const clock = manualClock();
  let isHeld = true;
  const deps = {
    clock,
    driver: { capabilities: toCapabilities(["runsGuests"]) },
    records: { get: () => undefined },
    store: { find: () => undefined },
    swarm: {
      async fetch(_artifact: unknown, { signal }: { signal: AbortSignal }) {
        isHeld = false;
        setImmediate(() => clock.fire());
        await once(signal, "abort");
        signal.throwIfAborted();
      },
    },
  } as unknown as StepBuildDeps;
  const hooks = {
    signal: new AbortController().signal,
    enter: () => undefined,
    isAvailable: () => isHeld,
    async image() {
      if (!isHeld) throw new Error("asked to make it again");
      return { artifact_id: "rfs-base", digest: "sha256:00" };
    },
  } as unknown as StepBuildHooks;
  const job = { build: { stages: [{ image: "debian", steps: [] }] } } as unknown as JobRecord;
  await expect(createStepBuilds(deps).make(job, hooks)).rejects.toThrow("asked to make it again");
});
