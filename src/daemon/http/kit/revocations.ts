/** Ends streams, terminals and connections when the access token that opened them has ended. */
import { AppError, type Clock } from "../../../domain/index.ts";
import type { AuthConfig } from "./ports.ts";

/** A timer notices expiry as well as revocation, and runs only while something is open. */
const CHECK_MS = 1_000;

interface Holder {
  readonly actor: string;
  readonly token_id?: string | undefined;
}

interface Closable {
  once(event: "close", listener: () => void): unknown;
  destroy(): unknown;
}

export interface Revocations {
  /** @throws AppError unauthorized if the holder's access token was revoked or has expired */
  assertActive(holder: Holder): void;
  /** Destroys the connection when the holder's access token ends. */
  watch(holder: Holder, connection: Closable): void;
}

export function createRevocations({ issued }: AuthConfig, clock: Clock): Revocations {
  const open = new Map<Closable, string>();
  let isChecking = false;
  const isActive = (tokenId: string | undefined): boolean =>
    tokenId === undefined || issued === undefined || issued.isActive(tokenId);
  const check = (): void => {
    for (const [connection, tokenId] of open) {
      if (isActive(tokenId)) continue;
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
    watch({ token_id }, connection) {
      if (token_id === undefined || ("destroyed" in connection && connection.destroyed === true)) {
        return;
      }
      open.set(connection, token_id);
      connection.once("close", () => open.delete(connection));
      if (!isChecking) clock.after(CHECK_MS, check);
      isChecking = true;
    },
  };
}
