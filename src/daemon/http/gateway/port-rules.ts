/** Decides, at the node that has a sandbox, who may use its ports. */
import {
  AppError,
  assertMayWorkIn,
  mayWorkIn,
  reaches,
  type Caller,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import type { TokenRecipient } from "../../control/sandboxes/access/sandbox-tokens.ts";
import type { Revocations } from "../kit/revocations.ts";
import type { GuessLimit } from "../kit/callers.ts";
import { equalSecrets } from "../middleware/auth.ts";
import type { Admitted } from "./admission.ts";

/** The sandbox's own token for its ports. */
export const TRAFFIC_HEADER = "e2b-traffic-access-token";
/** The name of that header at CubeSandbox. */
export const CUBE_TRAFFIC_HEADER = "cube-traffic-access-token";

const WITHOUT_TOKEN =
  "A sandbox with --public-ports needs none. A daemon without tokens admits the users of its " +
  "socket, but no page of another site, and no domain that is missing from allowed_hosts";

/** @throws AppError unauthorized, forbidden */
export function assertMayUsePorts(caller: Caller): void {
  if (reaches(caller.role, "use")) return;
  throw caller.actor === "anonymous"
    ? new AppError(
        "unauthorized",
        `ports of sandboxes need a token in X-Sandbox-Token. ${WITHOUT_TOKEN}`,
      )
    : new AppError("forbidden", `ports need the role use, and ${caller.actor} has less`);
}

export interface PortRuleDeps {
  readonly guests?: Pick<SandboxGuests, "heldTokens"> | undefined;
  readonly guesses: GuessLimit;
  readonly revocations: Revocations;
}

/**
 * Returns the caller on whose access token the use of a private port depends.
 * @throws AppError unauthorized, forbidden, too_many_requests
 */
export function admitToPorts(
  { guests, guesses, revocations }: PortRuleDeps,
  sandbox: SandboxInfo,
  { caller, from, trafficToken }: Admitted & { readonly trafficToken: string | undefined },
): TokenRecipient | undefined {
  if (sandbox.public_ports === true) return undefined;
  if (reaches(caller.role, "use") && mayWorkIn(caller, sandbox)) return caller;
  if (trafficToken !== undefined && guests !== undefined) {
    const held = guests
      .heldTokens(sandbox.sandbox_id)
      .find(({ traffic }) => equalSecrets(trafficToken, traffic));
    if (held === undefined) {
      guesses.wrong(from);
      throw new AppError("forbidden", "the token in E2B-Traffic-Access-Token is wrong");
    }
    revocations.assertActive(held.recipient);
    return held.recipient;
  }
  if (caller.actor === "anonymous") {
    const headers = "E2B-Traffic-Access-Token or X-Sandbox-Token";
    throw new AppError(
      "forbidden",
      `the ports of this sandbox need a token in ${headers}. ${WITHOUT_TOKEN}`,
    );
  }
  assertMayUsePorts(caller);
  assertMayWorkIn(caller, sandbox);
  return caller;
}
