/**
 * Checks callers of envd's protocol: they have the sandbox's token, or a signature for one file.
 */
import type { IncomingMessage } from "node:http";
import { AppError, type Clock } from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import type { TokenRecipient } from "../../control/sandboxes/access/sandbox-tokens.ts";
import { isSignedWith } from "../../control/sandboxes/access/signed-files.ts";
import type { GuessLimit } from "../kit/callers.ts";
import type { Revocations } from "../kit/revocations.ts";
import { parseSignedFile } from "../gateway/signed-request.ts";
import { single } from "../gateway/target.ts";
import { equalSecrets } from "../middleware/auth.ts";

const TOKEN_HEADER = "x-access-token";

export interface AccessDeps {
  readonly guests: Pick<SandboxGuests, "heldTokens">;
  readonly clock: Clock;
  readonly guesses: GuessLimit;
  readonly revocations: Revocations;
}

/**
 * Returns the caller that obtained the request's token.
 * @throws AppError unauthorized, too_many_requests, sandbox_not_found
 */
export function identifyRecipient(
  { guests, clock, guesses, revocations }: AccessDeps,
  request: IncomingMessage,
  { sandboxId, from }: { readonly sandboxId: string; readonly from: string },
): TokenRecipient {
  const token = single(request.headers[TOKEN_HEADER]);
  const signed = token === undefined ? parseSignedFile(request) : undefined;
  const secret = token ?? signed?.signature;
  if (secret === undefined) {
    throw new AppError("unauthorized", "processes and files need a token in X-Access-Token");
  }
  const held = guests
    .heldTokens(sandboxId)
    .find(({ envd }) => (signed ? isSignedWith(envd, signed) : equalSecrets(secret, envd)));
  if (held === undefined) {
    guesses.wrong(from);
    const what = token === undefined ? "the signature" : "the token in X-Access-Token";
    throw new AppError("unauthorized", `${what} is not of this sandbox`);
  }
  revocations.assertActive(held.recipient);
  if (signed?.expires !== undefined && !(Number(signed.expires) * 1_000 > clock.now())) {
    // Clients compare these words.
    throw new AppError("unauthorized", "signature is already expired");
  }
  return held.recipient;
}
