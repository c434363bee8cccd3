/**
 * Checks callers of envd's protocol: they have the sandbox's token, or a signature for one file.
 */
import type { IncomingMessage } from "node:http";
import { AppError, type Clock } from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/sandboxes/guests.ts";
import { isSignedWith } from "../../control/sandboxes/signed-files.ts";
import type { GuessLimit } from "../kit/callers.ts";
import { parseSignedFile } from "../gateway/signed-request.ts";
import { single } from "../gateway/target.ts";
import { equalSecrets } from "../middleware/auth.ts";

const TOKEN_HEADER = "x-access-token";

export interface AccessDeps {
  readonly guests: Pick<SandboxGuests, "tokens">;
  readonly clock: Clock;
  readonly guesses: GuessLimit;
}

/** @throws AppError unauthorized, too_many_requests, sandbox_not_found */
export async function assertAccess(
  { guests, clock, guesses }: AccessDeps,
  request: IncomingMessage,
  { sandboxId, from }: { readonly sandboxId: string; readonly from: string },
): Promise<void> {
  const token = single(request.headers[TOKEN_HEADER]);
  const signed = token === undefined ? parseSignedFile(request) : undefined;
  const secret = token ?? signed?.signature;
  if (secret === undefined) {
    throw new AppError("unauthorized", "processes and files need a token in X-Access-Token");
  }
  const { envd } = await guests.tokens(sandboxId);
  const isRight =
    token === undefined ? signed && isSignedWith(envd, signed) : equalSecrets(token, envd);
  if (isRight !== true) {
    guesses.wrong(from);
    const what = token === undefined ? "the signature" : "the token in X-Access-Token";
    throw new AppError("unauthorized", `${what} is not of this sandbox`);
  }
  if (signed?.expires !== undefined && !(Number(signed.expires) * 1_000 > clock.now())) {
    throw new AppError("unauthorized", "the signature has expired");
  }
}
