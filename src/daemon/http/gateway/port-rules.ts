/** Decides, at the node that has a sandbox, who may use its ports. */
import {
  AppError,
  assertMayWorkIn,
  mayWorkIn,
  reaches,
  type Caller,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/sandboxes/guests.ts";
import type { GuessLimit } from "../kit/callers.ts";
import { equalSecrets } from "../middleware/auth.ts";
import type { Admitted } from "./admission.ts";

/** The sandbox's own token for its ports. */
export const TRAFFIC_HEADER = "e2b-traffic-access-token";

/** @throws AppError unauthorized, forbidden */
export function assertMayUsePorts(caller: Caller): void {
  if (reaches(caller.role, "use")) return;
  throw caller.actor === "anonymous"
    ? new AppError("unauthorized", "ports of sandboxes need a token in X-Sandbox-Token")
    : new AppError("forbidden", `ports need the role use, and ${caller.actor} has less`);
}

export type AssertMayUse = (
  sandbox: SandboxInfo,
  admitted: Admitted,
  trafficToken: string | undefined,
) => Promise<void>;

/** @returns a check that throws AppError unauthorized, forbidden, too_many_requests */
export function createPortRules(
  guests: Pick<SandboxGuests, "tokens"> | undefined,
  guesses: GuessLimit,
): AssertMayUse {
  return async (sandbox, { caller, from }, trafficToken) => {
    if (sandbox.public_ports === true) return;
    if (reaches(caller.role, "use") && mayWorkIn(caller, sandbox)) return;
    if (trafficToken !== undefined && guests !== undefined) {
      const { traffic } = await guests.tokens(sandbox.sandbox_id);
      if (equalSecrets(trafficToken, traffic)) return;
      guesses.wrong(from);
      throw new AppError("unauthorized", "the token in E2B-Traffic-Access-Token is wrong");
    }
    assertMayUsePorts(caller);
    assertMayWorkIn(caller, sandbox);
  };
}
