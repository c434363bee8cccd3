/**
 * Manages a browser's session: a random cookie, the form token derived from it, and some settings.
 * The cookie's name contains the node, because cookies ignore ports and several daemons may run on
 * localhost. The cookie is Lax, so that links from other sites open the page in the same session.
 * Changes are also protected by the origin check and the form token.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import type { Context } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import type { Random } from "../../domain/index.ts";

export interface Settings {
  readonly theme: "auto" | "light" | "dark";
  readonly density: "comfortable" | "compact";
  readonly shortcuts: "on" | "off";
}

export interface Session {
  readonly id: string;
  readonly token: string;
  readonly settings: Settings;
}

const digest = (text: string): string => createHash("sha256").update(text).digest("hex");

/** `tc-session-` and eight characters that identify the node. */
export const cookieName = (nodeId: string): string => `tc-session-${digest(nodeId).slice(0, 8)}`;

const formToken = (id: string): string => digest(`form token of ${id}`).slice(0, 32);

const pick = <T extends string>(value: string | undefined, values: readonly [T, ...T[]]): T =>
  values.find((entry) => entry === value) ?? values[0];

/** Reads settings from untrusted text. Unknown values become the defaults. */
export const readSettings = (values: Readonly<Record<string, string | undefined>>): Settings => ({
  theme: pick(values["theme"], ["auto", "light", "dark"]),
  density: pick(values["density"], ["comfortable", "compact"]),
  shortcuts: pick(values["shortcuts"], ["on", "off"]),
});

const ATTRIBUTES = { path: "/ui", httpOnly: true, sameSite: "Lax", maxAge: 43_200 } as const;

/** Returns the request's session, or creates one and sets its cookie. */
export function openSession(c: Context, nodeId: string, random: Random): Session {
  const name = cookieName(nodeId);
  let id = getCookie(c, name) ?? "";
  if (!/^[0-9a-f]{48}$/.test(id)) {
    id = Buffer.from(random.bytes(24)).toString("hex");
    setCookie(c, name, id, ATTRIBUTES);
  }
  const stored = new URLSearchParams(getCookie(c, `${name}-settings`) ?? "");
  return { id, token: formToken(id), settings: readSettings(Object.fromEntries(stored)) };
}

/** Stores the settings in the browser for a year. */
export function keepSettings(c: Context, nodeId: string, settings: Settings): void {
  const value = new URLSearchParams({ ...settings }).toString();
  setCookie(c, `${cookieName(nodeId)}-settings`, value, { ...ATTRIBUTES, maxAge: 31_536_000 });
}

/** Reports whether the form's token belongs to the session. */
export function isSessionToken(session: Session, sent: string | undefined): boolean {
  const given = Buffer.from(digest(sent ?? ""));
  return timingSafeEqual(given, Buffer.from(digest(session.token)));
}
