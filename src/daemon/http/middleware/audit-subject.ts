/**
 * Finds the id of what a request's path names. Names are reused and tags move, so only the id ties
 * the audit rows of one object together. The rows also have the name, by which people search.
 */
import { tryDecodeURIComponent } from "hono/utils/url";
import { isAppError, ownReference, type Services } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { isChange, routePattern, routePolicy } from "../kit/route-table.ts";

export type SubjectDeps = Pick<RouteDeps, "servicesFor">;

/** Routes of objects that have no id, and whose names are unique only in their project. */
const NAMED_IN_PROJECT = /^[^{]*\/(volumes|volumecontent|networks|secrets|webhooks)(\/\{|$)/;

/** Names such an object as operators do, whether or not its project's token has typed the project. */
export const qualifySubject = (c: AppContext, subject: string): string =>
  subject !== "" && NAMED_IN_PROJECT.test(routePattern(c))
    ? ownReference(c.get("caller")?.project, subject)
    : subject;

interface NamedInPath {
  /** The segment before it, such as `sandboxes`. */
  readonly noun: string;
  readonly text: string;
}

/** Id or name in the path. A rejected request has no parameters, because no handler has seen it. */
export function namedInPath(c: AppContext): NamedInPath | undefined {
  if (!routePattern(c).includes("{")) return undefined;
  const pattern = routePattern(c).split("/");
  const at = pattern.findIndex((part) => part === "{id}" || part === "{name}");
  if (at < 0) return undefined;
  // The pattern lacks the version in paths of E2B's API and of CubeAPI.
  const hasVersion = /^\/(?:e2b|cubeapi)\/v\d\//.test(c.req.path);
  const text = c.req.path.split("/")[hasVersion ? at + 1 : at];
  return text ? { noun: pattern[at - 1] ?? "", text: tryDecodeURIComponent(text) } : undefined;
}

interface Subject {
  readonly id: string | undefined;
  readonly name?: string | undefined;
}

function readSubject(services: Services, { noun, text }: NamedInPath): Subject | undefined {
  switch (noun) {
    case "sandboxes": {
      const { sandbox_id, name } = services.sandboxes.get(text, { all: true, unreachable: true });
      return { id: sandbox_id, name };
    }
    case "templates": {
      const { template_id, display_name } = services.templates.get(text);
      return { id: template_id, name: display_name };
    }
    case "snapshots": {
      const { snapshot_id, display_name } = services.snapshots.get(text);
      return { id: snapshot_id, name: display_name };
    }
    case "tokens": {
      const token = services.accessTokens.lookUp(text);
      return { id: token?.token_id, name: token?.name };
    }
    case "nodes":
      return { id: services.nodes.get(text).node_id };
    default:
      return undefined;
  }
}

/** Undefined if the path names nothing that the caller can see. */
export function findSubject(
  { servicesFor }: SubjectDeps,
  c: AppContext,
  named = namedInPath(c),
): Subject | undefined {
  if (named === undefined) return undefined;
  try {
    return readSubject(servicesFor(c.get("caller")), named);
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

/** For a handler whose request names the subject in its body. Call this before the change. */
export function setSubject(deps: SubjectDeps, c: AppContext, named: NamedInPath): void {
  const { id = named.text, name } = findSubject(deps, c, named) ?? {};
  c.set("subject", id);
  // A typed name is kept, because it may be a tag.
  c.set("subjectName", id === named.text ? name : named.text);
}

/** Runs before the handler, after which the object may be gone, or have another name. */
export function noteSubject(deps: SubjectDeps, c: AppContext): void {
  if (!isChange(c.req.method) && routePolicy(c).inside === undefined) return;
  // The page signs its visitor in later.
  const named = c.req.path.startsWith("/ui/") ? undefined : namedInPath(c);
  const { id, name } = (named && findSubject(deps, c, named)) ?? {};
  if (id === undefined) return;
  c.set("subject", id);
  if (id === named?.text) c.set("subjectName", name);
}
