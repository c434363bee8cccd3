/**
 * The role that each action of the page needs. An action that is not listed is for admins only.
 * Links to actions that a visitor's role does not allow are hidden by the style sheet, because live
 * parts of a page are the same for all visitors.
 */
import { ROLES, reaches, type Role } from "../../domain/index.ts";
import { selectionPath } from "../actions/action.ts";
import { ACTIONS } from "../actions/all.ts";
import { SELECTION_ACTIONS } from "../models/selection.ts";

/** `open`: concerns only the visitor's own browser. */
export type ActionNeed = Role | "open";

/** By address below `/ui`: the form, and the page that shows it. */
export const ACTION_ROLES: Readonly<Record<string, ActionNeed>> = {
  "/settings": "open",
  "/sign-in": "open",
  "/sign-out": "open",

  "/templates": "write",
  "/templates/new": "write",
  "/templates/:id/run": "use",
  "/templates/:id/redo": "write",
  "/templates/:id/redo/confirm": "write",
  "/templates/:id/delete": "write",
  "/templates/:id/rename": "write",
  "/templates/:id/labels": "write",
  "/templates/:id/protect": "write",
  "/templates/:id/unprotect": "write",
  "/templates/:id/sleep": "write",
  "/templates/:id/share": "write",
  "/templates/:id/unshare": "write",
  "/templates/:id/export": "write",
  "/templates/:id/export/file": "write",
  "/import": "write",
  "/promote": "write",
  "/tags/:name/rollback": "write",
  "/tags/:name/delete": "write",
  "/jobs/:id/cancel": "write",

  ...Object.fromEntries(SELECTION_ACTIONS.map(({ path, role }) => [path, role])),
  "/run": "use",
  "/sandboxes/:id/connect": "use",
  "/sandboxes/:id/log": "use",
  "/sandboxes/:id/files": "use",
  "/sandboxes/:id/files/download": "use",
  "/sandboxes/:id/files/view": "use",
  "/sandboxes/:id/files/remove": "use",
  "/sandboxes/:id/snapshot": "write",
  "/snapshots/:id/rollback": "write",
  "/snapshots/:id/deliver": "write",
  "/snapshots/:id/copies": "write",
  "/snapshots/:id/delete": "write",
  "/snapshots/:id/export": "write",
  "/snapshots/:id/export/file": "write",

  "/new-network": "use",
  "/networks/:name/pause": "use",
  "/networks/:name/resume": "use",
  "/networks/:name/fork": "use",
  "/networks/:name/delete": "use",
  "/new-secret": "write",
  "/secrets/:name/update": "write",
  "/secrets/:name/rules": "write",
  "/secrets/:name/delete": "write",
  "/new-volume": "write",
  "/volumes/:name/move": "write",
  "/volumes/:name/delete": "write",
  "/volumes/:name/copies": "write",
  "/volumes/:id/recover": "admin",
  "/sandboxes/:id/recover": "admin",
  "/volumes/:name/resize": "write",
  "/volumes/:name/snapshot": "write",
  "/volume-snapshots/:id/copy": "write",
  "/volume-snapshots/:id/rollback": "write",
  "/volume-snapshots/:id/delete": "write",

  // Outside of a project, their routes demand the role admin.
  "/new-webhook": "write",
  "/webhooks/:name/edit": "write",
  "/webhooks/:name/test": "write",
  "/webhooks/:name/retry": "write",
  "/webhooks/:name/delete": "write",

  "/compat/rescan": "write",
  "/compat/resnapshot/resume": "write",
  "/compat/:id/adopt": "write",
  "/compat/:id/resnapshot": "write",
  "/storage/retention/apply": "write",
  "/storage/collect": "admin",

  "/cluster/tokens": "admin",
  "/cluster/tokens/new": "admin",
  "/cluster/tokens/:id/revoke": "admin",
  "/cluster/losses/acknowledge": "admin",
  "/cluster/members/:id/remove": "admin",
  "/nodes/:id/drain": "admin",
  "/nodes/:id/undrain": "admin",
  "/tokens": "admin",
  "/tokens/new": "admin",
  "/tokens/:id/revoke": "admin",
  "/new-project": "admin",
  "/projects/:name/edit": "admin",
  "/projects/:name/suspend": "admin",
  "/projects/:name/resume": "admin",
  "/projects/:name/delete": "admin",
  "/audit": "admin",
};

/** Address that is also that of a list, which everybody may read. */
const LISTS: ReadonlySet<string> = new Set(["/templates"]);
/** Pages that only admins may read. */
const PRIVATE = /^\/ui\/(?:tokens|audit)(?:\/|$)/;

const CHECKED_BY_API = ACTIONS.flatMap((action) => [
  action.path,
  `/preview${action.path}`,
  selectionPath(action),
  `/preview${selectionPath(action)}`,
]).map((path) => [path, "read"] as const);

const RULES = [...CHECKED_BY_API, ...Object.entries(ACTION_ROLES)].map(([path, need]) => ({
  pattern: new RegExp(`^/ui${path.replaceAll(/:\w+/g, "[^/]+")}$`),
  need,
}));

/** The role for the action that this page offers. @param path with `/ui`, without its query */
export function actionRole(method: string, path: string): ActionNeed {
  const isForm = method !== "GET" && method !== "HEAD";
  const rule = RULES.find(({ pattern }) => pattern.test(path));
  if (rule !== undefined) return rule.need;
  return isForm ? "admin" : "use";
}

/** The role for reading the page. */
export const readingRole = (path: string): Role =>
  PRIVATE.test(path) ? "admin" : path.startsWith("/ui/webhooks") ? "write" : "read";

/** Selects links to the address by its beginning, and by its end if a name is between them. */
function linkSelector(path: string): string {
  const [start = "", ...rest] = path.split(/:\w+/);
  return `[href^="/ui${start}"]${rest.length === 0 ? "" : `[href$="${rest.join("")}"]`}`;
}

/** Hides the links that change a template or tag, on a page that has `sharedNote`. */
function sharedRule(): string {
  const changes = Object.entries(ACTION_ROLES).flatMap(([path, role]) =>
    role === "write" && (path.startsWith("/templates/:id/") || path === "/tags/:name/delete")
      ? [linkSelector(path)]
      : [],
  );
  const links = [...changes, linkSelector("/promote?tag=")];
  return `main:has(.not-owned) a:is(${links.join()}){display:none!important}\n`;
}

/** No role of a project may use these. */
const OF_OPERATORS = ["/import", "/compat", "/cluster", "/storage"];

const projectRule = (): string =>
  `[data-project] :is(#filter-project,a:is(${OF_OPERATORS.map(linkSelector).join()})){display:none!important}\n`;

/** Hides from each role the links to what it may not do. */
export function roleSheet(): string {
  const rules = ROLES.slice(1).map((need) => {
    const links = Object.entries(ACTION_ROLES).flatMap(([path, role]) =>
      role === need && !LISTS.has(path) ? [linkSelector(path)] : [],
    );
    const roles = ROLES.filter((role) => !reaches(role, need));
    const bodies = roles.map((role) => `[data-role="${role}"]`).join();
    return `body:is(${bodies}) a:is(${[...new Set(links)].join()}){display:none!important}\n`;
  });
  return [...rules, sharedRule(), projectRule()].join("");
}
