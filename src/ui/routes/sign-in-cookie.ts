/** The cookie of a visitor who is signed in. It has a random secret, never the token. */
import { deleteCookie, getCookie, setCookie } from "hono/cookie";
import { parse } from "hono/utils/cookie";
import { type Caller, LIMITS, type SignIns } from "../../domain/index.ts";
import { cookieName } from "../frame/session.ts";
import { unlessRefused } from "../models/lookups.ts";
import type { Ui, UiContext } from "./context.ts";
import { createVisitor } from "./visitor.ts";

const signInCookieName = (nodeId: string): string => `${cookieName(nodeId)}-signin`;
const ATTRIBUTES = { path: "/ui", httpOnly: true, sameSite: "Strict" } as const;
const isSecure = (c: UiContext): boolean =>
  new URL(c.req.url).protocol === "https:" || c.req.header("x-forwarded-proto") === "https";

export const readSecret = (c: UiContext, nodeId: string): string => {
  const value = getCookie(c, signInCookieName(nodeId)) ?? "";
  return /^[0-9a-f]{64}$/.test(value) ? value : "";
};

/** Finds who is signed in with that Cookie header, before the request has a context. */
export function findVisitor(cookies: string, nodeId: string, signIns: SignIns): Caller | undefined {
  const name = signInCookieName(nodeId);
  const secret = parse(cookies, name)[name];
  return secret === undefined ? undefined : signIns.findCaller(secret);
}

/** @throws AppError like `SignIns.signIn` */
export function signIn({ signIns, nodeId }: Ui, c: UiContext, token: string) {
  const session = signIns.signIn(token, c.get("from") ?? "");
  setCookie(c, signInCookieName(nodeId), session.secret, {
    ...ATTRIBUTES,
    secure: isSecure(c),
    maxAge: LIMITS.pageSessionMs / 1_000,
  });
  return session;
}

export function signOut({ signIns, nodeId }: Ui, c: UiContext): void {
  signIns.signOut(readSecret(c, nodeId));
  deleteCookie(c, signInCookieName(nodeId), { path: "/ui", secure: isSecure(c) });
}

/** Signs the visitor in with the first token, which has just ended the access without tokens. */
export function keepAccess(ui: Ui, c: UiContext, token: string): void {
  if (c.get("access").required) return;
  // The token must be shown even if it admits nobody, like that of a suspended project.
  const session = unlessRefused(() => signIn(ui, c, token));
  const caller = session && ui.signIns.findCaller(session.secret);
  c.set("access", { ...c.get("access"), required: true, caller, name: session?.name });
  c.set("visitor", createVisitor(ui, c));
}
