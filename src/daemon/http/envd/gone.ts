/** Distinguishes a stopped sandbox from a lost connection, as E2B's clients need it. */
import {
  AppError,
  isAppError,
  type Clock,
  type Services,
  type SandboxInfo,
} from "../../../domain/index.ts";

/** A VM that has just exited, or is being stopped, may still seem to run for this long. */
const MAX_CHECKS = 30;
const CHECK_INTERVAL_MS = 100;

export interface GoneDeps {
  readonly services: Pick<Services, "sandboxes">;
  readonly clock: Clock;
}

/**
 * Returns the error, or `sandbox_not_found` if the connection was lost because the sandbox is not
 * running any more.
 */
export async function orGone(
  { services, clock }: GoneDeps,
  { sandbox_id: id }: SandboxInfo,
  error: unknown,
): Promise<unknown> {
  if (!isAppError(error, "sandbox_unavailable")) return error;
  for (let attempt = 1; attempt <= MAX_CHECKS; attempt++) {
    const found = services.sandboxes.listLocal(id).find(({ sandbox_id }) => sandbox_id === id);
    // Clients search for these words.
    const what = `the sandbox ${id} was not found: the sandbox was killed or reached its end of life, or is paused`;
    if (found?.status !== "RUNNING") return new AppError("sandbox_not_found", what);
    await clock.sleep(CHECK_INTERVAL_MS);
  }
  return error;
}
