/**
 * Finds the project in whose turn a request starts. This runs before authentication and for every
 * request of a flood, so it only looks up what is in memory, and decides nothing about access.
 */
import type { IncomingHttpHeaders } from "node:http";
import { accessTokenState, type Owned } from "../../../../domain/index.ts";
import { parseTarget, single } from "../../gateway/target.ts";
import { isOpen, sha256, tokenIn } from "../../kit/callers.ts";
import { parseForwardedCaller } from "../../kit/forwarded-caller.ts";
import { CALLER_HEADER, type AppDeps, type ListenerKind } from "../../kit/ports.ts";
import type { Arrival } from "./error-response.ts";

/** Stands for all callers that are not identified. No project can have this name. */
const UNIDENTIFIED: Owned = { project: "?" };
const OPERATOR: Owned = {};
const NO_NAMES: ReadonlySet<string> = new Set();

type Deps = Pick<AppDeps, "auth" | "clock" | "relay" | "ui">;

/**
 * The token of `api_token_file` counts as unidentified. A person may have chosen it, and a better
 * place in the queue would confirm a guess that the limit on wrong tokens does not see.
 */
function findByToken({ auth, clock }: Deps, headers: IncomingHttpHeaders): Owned | undefined {
  const secret = tokenIn((name) => single(headers[name]));
  const token =
    secret === undefined ? undefined : auth.issued?.find(sha256(secret).toString("hex"));
  return token && accessTokenState(token, clock.now()) === "active" ? token : undefined;
}

function findForwarded(headers: IncomingHttpHeaders): Owned | undefined {
  const header = single(headers[CALLER_HEADER]);
  try {
    const caller = header === undefined ? undefined : parseForwardedCaller(header).caller;
    return caller?.actor === "anonymous" ? undefined : caller;
  } catch {
    // The application refuses the request.
    return undefined;
  }
}

function findOwner(deps: Deps, { request, isForPort }: Arrival, listener: ListenerKind) {
  const { headers } = request;
  if (listener === "unix") return OPERATOR;
  const caller = listener === "member" ? findForwarded(headers) : findByToken(deps, headers);
  if (caller !== undefined) return caller;
  // Traffic into a sandbox often has no token, or only the sandbox's own.
  const target = isForPort ? parseTarget(request, NO_NAMES) : undefined;
  if (target !== undefined) return deps.relay?.findOwner?.(target.sandboxId);
  if (isOpen(deps.auth)) return OPERATOR;
  return headers.cookie === undefined ? undefined : deps.ui?.findVisitor?.(headers.cookie);
}

/** Returns undefined for the operator. */
export const findProject = (deps: Deps, arrival: Arrival, listener: ListenerKind) =>
  (findOwner(deps, arrival, listener) ?? UNIDENTIFIED).project;
