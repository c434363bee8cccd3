import type { Caller } from "./roles.ts";

/** Sign-ins on the page. Each has its own secret; the token is only compared, never kept. */
export interface SignIns {
  /** False while the daemon has no token. Only users of its socket then reach the page. */
  readonly required: boolean;
  /**
   * @param from the caller's address, whose wrong tokens are counted
   * @returns the secret of the session and the token's name
   * @throws AppError unauthorized, too_many_requests, forbidden
   */
  signIn(token: string, from: string): { readonly secret: string; readonly name: string };
  /** The session's caller, with the token's role, as long as the token is valid. */
  findCaller(secret: string): Caller | undefined;
  signOut(secret: string): void;
}
