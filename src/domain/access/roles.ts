/** Roles of callers, and the rules that need no schema. */
import { AppError } from "../base/errors.ts";
import { isShared, maySee, nameWithin, type Owned, type Shareable } from "./ownership.ts";

/** Each role includes those before it. */
export const ROLES = ["read", "use", "write", "admin"] as const;
export type Role = (typeof ROLES)[number];

/** Describes, for users, what each role adds to the roles before it. */
export const ROLE_DESCRIPTIONS: Readonly<Record<Role, string>> = {
  read: "see everything but the inside of sandboxes",
  use: "run sandboxes of its templates, and work in those it started",
  write: "change templates, snapshots, jobs and all sandboxes",
  admin: "change the cluster, tokens and everything else",
};

/** Reports whether the role includes `least`. A caller without a role has none. */
export const reaches = (role: Role | undefined, least: Role): boolean =>
  role !== undefined && ROLES.indexOf(role) >= ROLES.indexOf(least);

/** A request's caller, as the listener has identified it. */
export interface Caller {
  /** `socket`, `token:<name>`, `anonymous`, … */
  readonly actor: string;
  /** Absent if the caller may only do what needs no role. */
  readonly role?: Role;
  readonly token_id?: string;
  /** The caller sees only what this project owns. Absent for the operator's callers. */
  readonly project?: string;
  /** Patterns of the templates that a caller with the role `use` may run. */
  readonly templates?: readonly string[];
}

/**
 * Names the caller for limits and keys that each caller has for itself. Callers without a token
 * cannot be told apart, and share theirs.
 */
export const callerKey = (caller: Caller | undefined): string =>
  caller?.token_id ?? caller?.actor ?? "anonymous";

/** Compares with `*` for any characters, in linear time whatever the pattern. */
export function matchesPattern(pattern: string, text: string): boolean {
  const [first = "", ...rest] = pattern.split("*");
  if (rest.length === 0) return pattern === text;
  const last = rest.pop() ?? "";
  if (!text.startsWith(first) || text.length < first.length + last.length) return false;
  let at = first.length;
  for (const part of rest) {
    const found = text.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return at <= text.length - last.length && text.endsWith(last);
}

/** A template or snapshot with all its names: its id, display name and tags. */
export interface NamedTemplate extends Shareable {
  /** In the form of `qualifiedName`, the id first. */
  readonly names: readonly string[];
}

/** A token with the role `use` and no project is a customer's too, and runs no project's own. */
const mayRunOwner = (caller: Caller, template: Shareable): boolean =>
  template.project === caller.project || isShared(template);

/** Reports whether a caller with the role `use` may run the template. */
export function mayRun(caller: Caller, template: NamedTemplate): boolean {
  const { templates: patterns = [], project } = caller;
  const names = template.names.map((name) => nameWithin(project, name));
  const isListed = names.some((name) => patterns.some((pattern) => matchesPattern(pattern, name)));
  return isListed && mayRunOwner(caller, template);
}

/** @throws AppError forbidden */
export function assertMayRun(caller: Caller | undefined, find: () => NamedTemplate): void {
  if (caller?.role !== "use") return;
  const template = find();
  if (mayRun(caller, template)) return;
  const [id = "this one"] = template.names;
  if (!mayRunOwner(caller, template)) {
    throw new AppError("forbidden", `${id} belongs to a project, and ${caller.actor} does not`);
  }
  const patterns = caller.templates ?? [];
  const mine = patterns.length === 0 ? "no template" : patterns.join(", ");
  throw new AppError("forbidden", `${caller.actor} may run ${mine}, not ${id}`);
}

type Started = Owned & { readonly token_id?: string };

/**
 * Reports whether the caller may work in the sandbox. The tokens of a project share its sandboxes,
 * so that replacing a token loses nothing.
 */
export function mayWorkIn(caller: Caller, sandbox: Started): boolean {
  if (caller.project !== undefined) return maySee(caller, sandbox);
  if (caller.role !== "use") return true;
  return caller.token_id !== undefined && caller.token_id === sandbox.token_id;
}

/** @throws AppError forbidden; sandbox_not_found for a sandbox outside of the caller's project */
export function assertMayWorkIn(
  caller: Caller,
  sandbox: Started & { readonly sandbox_id: string },
): void {
  if (mayWorkIn(caller, sandbox)) return;
  if (!maySee(caller, sandbox)) {
    const text = `sandbox ${JSON.stringify(sandbox.sandbox_id)} not found`;
    throw new AppError("sandbox_not_found", text);
  }
  throw new AppError(
    "forbidden",
    `${caller.actor} did not start ${sandbox.sandbox_id}: other sandboxes need the role write`,
    { meta: { role_needed: "write" } },
  );
}
