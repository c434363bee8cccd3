import { AppError, type FailingTimeLimit, type TimeLimit } from "../../domain/index.ts";

/**
 * Describes the time limit of a guest's work, whose error is sandbox_unavailable.
 * @param what completes "the guest did not …"
 */
export const toGuestLimit = (what: string, limit: TimeLimit): FailingTimeLimit => ({
  ...limit,
  toError: () =>
    new AppError("sandbox_unavailable", `the guest did not ${what} within ${limit.ms / 1_000} s`),
});
