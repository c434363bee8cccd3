/**
 * Routes the operations that change whether a sandbox runs. Their callers take a failure to mean
 * that nothing has changed, so after a worker's death the next thread finds out what has happened.
 */
import {
  AppError,
  errorText,
  type DriverSandbox,
  type DriverSleep,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import type { Assignments, SandboxWork } from "./assignments.ts";
import { isLostCall } from "./vm-worker.ts";

/** After that many further deaths, the regular survey of the sandboxes finds the result. */
const MAX_ATTEMPTS = 3;

/** @param conclude returns the result that the operation has reached, or undefined for none */
async function useOrConclude<T>(
  assignments: Assignments,
  sandboxId: string,
  work: SandboxWork<T>,
  conclude: SandboxWork<T | undefined>,
): Promise<T> {
  // A sandbox has no folder in the middle of a swap, and must still keep its worker.
  const { release } = assignments.hold(sandboxId);
  try {
    return await assignments.use(sandboxId, work);
  } catch (error) {
    if (!isLostCall(error)) throw error;
    for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
      const [outcome] = await Promise.allSettled([assignments.use(sandboxId, conclude)]);
      if (outcome.status === "rejected") continue;
      if (outcome.value !== undefined) return outcome.value;
      throw error;
    }
    throw new AppError("driver_unavailable", errorText(error), {
      meta: { may_have_succeeded: true },
    });
  } finally {
    release();
  }
}

export const routePause =
  (assignments: Assignments): RuntimeDriver["pause"] =>
  (input, options) =>
    useOrConclude(
      assignments,
      input.sandboxId,
      ({ driver }) => driver.pause(input, options),
      ({ driver }) => driver.findPaused(input.sandboxId),
    );

export const routeSleepBegin =
  (assignments: Assignments): DriverSleep["begin"] =>
  (id, options) =>
    useOrConclude(
      assignments,
      id,
      async ({ driver }, assignment) =>
        (assignment.isAsleep = await driver.sleep.begin(id, options)),
      async ({ driver }, assignment) => {
        if ((await driver.findPaused(id)) === undefined) return undefined;
        assignment.isAsleep = true;
        await driver.adoptSleepers([id]);
        return true;
      },
    );

export const routeResume =
  (assignments: Assignments): RuntimeDriver["resume"] =>
  async (input, options) => {
    const resumed = await useOrConclude(
      assignments,
      input.sandboxId,
      ({ driver }) => driver.resume(input, options),
      ({ driver }) => driver.findRunning(input.sandboxId),
    );
    Object.assign(assignments.find(input.sandboxId) ?? {}, { isAsleep: false });
    return resumed;
  };

export const useToRestart = (
  assignments: Assignments,
  id: string,
  work: SandboxWork<DriverSandbox>,
) => useOrConclude(assignments, id, work, ({ driver }) => driver.findRunning(id));

/** Runs work that may be repeated, and after whose success the sandbox has no folder under its id. */
export async function useToRemove(
  assignments: Assignments,
  id: string,
  work: SandboxWork<void>,
): Promise<void> {
  const remove: SandboxWork<true> = async (remote, assignment) => {
    await work(remote, assignment);
    Object.assign(assignment, {
      exists: false,
      isAsleep: false,
      guest: undefined,
      status: undefined,
    });
    return true;
  };
  await useOrConclude(assignments, id, remove, remove);
}
