/** Says who is signed in, and links to the sign-in. */
import type { Caller } from "../../domain/index.ts";

export interface Access {
  /** False if this daemon needs no token. */
  readonly required: boolean;
  /** Name of the token. Absent if the visitor is not signed in. */
  readonly name?: string | undefined;
  /** The visitor, as far as known. */
  readonly caller?: Caller | undefined;
  /** The browser has the cookie of a session that is no longer valid. */
  readonly hasEnded?: boolean;
}

/** Accepts only addresses of the status page, so that the sign-in can't redirect elsewhere. */
export function readNext(text: string | undefined): string {
  const next = text ?? "";
  return /^\/ui\/[\w./?&=%~+:@-]*$/.test(next) && !next.includes("//") ? next : "/ui/";
}

export const signInUrl = (next: string): string =>
  `/ui/sign-in?${new URLSearchParams({ next }).toString()}`;
