/** Determines what a visitor may do, and links to the sign-in. */
import type { Caller } from "../../domain/index.ts";

/** Whether the visitor may do what the page offers, and the visitor's name. */
export interface Access {
  /** False if this daemon needs no token. */
  readonly required: boolean;
  readonly mayChange: boolean;
  /** Name of the token. Absent if the visitor is not signed in. */
  readonly name?: string;
  /** The visitor, as far as known. */
  readonly caller?: Caller | undefined;
  /** Why a visitor with a token may not do it. */
  readonly denial?: string;
}

/** Reports whether the visitor sees only one project, and no pages about the cluster. */
export const isOfProject = ({ caller }: Access): boolean => caller?.project !== undefined;

/** Accepts only addresses of the status page, so that the sign-in can't redirect elsewhere. */
export function readNext(text: string | undefined): string {
  const next = text ?? "";
  return /^\/ui\/[\w./?&=%~+:@-]*$/.test(next) && !next.includes("//") ? next : "/ui/";
}

export const signInUrl = (next: string): string =>
  `/ui/sign-in?${new URLSearchParams({ next }).toString()}`;
