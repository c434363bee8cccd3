/** Ends streams, terminals and connections when their access token has ended, or their project is suspended. */
import { AppError, type Clock, suspendedError, type Owned } from "../../../domain/index.ts";
import type { AuthConfig, AppContext, AppDeps } from "./ports.ts";
import { isSuspended } from "./callers.ts";

/** A timer notices expiry as well as revocation, and runs only while something is open. */
const CHECK_MS = 1_000;

interface Recipient extends Owned {
  readonly actor: string;
  readonly token_id?: string | undefined;
}

interface Closable {
  once(event: "close", listener: () => void): unknown;
  destroy(): unknown;
}

export interface Revocations {
  /** @throws AppError unauthorized if the recipient's access token was revoked or has expired */
  assertActive(recipient: Recipient): void;
  /** @throws AppError project_suspended, whoever the caller is */
  assertPortsOpen(sandbox: Owned): void;
  /**
   * Destroys the connection when the recipient's access token ends, or the project is suspended.
   * @param owner has that project; default: the recipient
   */
  watch(recipient: Recipient, connection: Closable, owner?: Owned): void;
}

export function createRevocations(auth: AuthConfig, clock: Clock): Revocations {
  const { issued } = auth;
  /** With a function that reports whether the connection's token is still valid. */
  const open = new Map<Closable, () => boolean>();
  /** Hashes of the tokens of `api_token_file`. The actor does not tell which of them was used. */
  const listConfigured = (actor: string): string[] =>
    auth.tokens.flatMap(({ name, sha256 }) => (`token:${name}` === actor ? sha256 : []));
  let isChecking = false;
  const isActive = (tokenId: string | undefined): boolean =>
    tokenId === undefined || issued === undefined || issued.isActive(tokenId);
  const check = (): void => {
    for (const [connection, isValid] of open) {
      if (isValid()) continue;
      open.delete(connection);
      connection.destroy();
    }
    isChecking = open.size > 0;
    if (isChecking) clock.after(CHECK_MS, check);
  };
  return {
    assertActive({ token_id }) {
      if (isActive(token_id)) return;
      throw new AppError(
        "unauthorized",
        "the access token that obtained this token was revoked or has expired; connect to the sandbox again",
      );
    },
    assertPortsOpen(sandbox) {
      if (isSuspended(auth, sandbox)) throw suspendedError();
    },
    watch(recipient, connection, { project } = recipient) {
      const { actor, token_id } = recipient;
      const hashes = token_id === undefined ? listConfigured(actor) : [];
      if (token_id === undefined && hashes.length === 0 && project === undefined) return;
      if ("destroyed" in connection && connection.destroyed === true) return;
      open.set(
        connection,
        () =>
          isActive(token_id) &&
          !isSuspended(auth, { project }) &&
          hashes.every((hash) => listConfigured(actor).includes(hash)),
      );
      connection.once("close", () => open.delete(connection));
      if (!isChecking) clock.after(CHECK_MS, check);
      isChecking = true;
    },
  };
}

/** Cuts off a response, such as a terminal or an event stream, when the caller's token ends. */
export function endWithToken(revocations: Revocations, c: AppContext, ui: AppDeps["ui"]): void {
  const response = c.env?.outgoing;
  if (response === undefined) return;
  const cookies = c.req.path.startsWith("/ui/") ? c.req.header("cookie") : undefined;
  // Only this node knows its page's sessions.
  const visitor = cookies === undefined ? undefined : ui?.findVisitor?.(cookies);
  if (visitor !== undefined) revocations.watch(visitor, response);
  // For a forwarded request the first node does this, and may know a new token before this node.
  else if (c.get("via") === undefined) revocations.watch(c.get("caller"), response);
}
