/** Ends streams, terminals and connections when the access token that opened them has ended. */
import { AppError, type Clock } from "../../../domain/index.ts";
import type { AuthConfig } from "./ports.ts";

/** A timer notices expiry as well as revocation, and runs only while something is open. */
const CHECK_MS = 1_000;

interface Recipient {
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
  /** Destroys the connection when the recipient's access token ends. */
  watch(recipient: Recipient, connection: Closable): void;
}

export function createRevocations(auth: AuthConfig, clock: Clock): Revocations {
  const { issued } = auth;
  /** With a function that reports whether the connection's token is still valid. */
  const open = new Map<Closable, () => boolean>();
  /** Hash of the token of `api_token_file`, which a reload may replace. */
  const configuredHash = (actor: string): string | undefined =>
    auth.tokens.find(({ name }) => `token:${name}` === actor)?.sha256;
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
    watch({ actor, token_id }, connection) {
      const hash = token_id === undefined ? configuredHash(actor) : undefined;
      if (token_id === undefined && hash === undefined) return;
      if ("destroyed" in connection && connection.destroyed === true) return;
      open.set(connection, () =>
        hash === undefined ? isActive(token_id) : configuredHash(actor) === hash,
      );
      connection.once("close", () => open.delete(connection));
      if (!isChecking) clock.after(CHECK_MS, check);
      isChecking = true;
    },
  };
}
