/**
 * Finds the id of what a request's path names. Names are reused and tags move, so only the id ties
 * the audit rows of one object together.
 */
import { tryDecodeURIComponent } from "hono/utils/url";
import { isAppError, isSandboxId, type Services } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { isChange, routePattern, routePolicy } from "../kit/route-table.ts";

export type SubjectDeps = Pick<RouteDeps, "servicesFor">;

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

function findId(services: Services, { noun, text }: NamedInPath): string | undefined {
  switch (noun) {
    case "sandboxes":
      return isSandboxId(text)
        ? text
        : services.sandboxes.get(text, { all: true, unreachable: true }).sandbox_id;
    case "templates":
      return services.templates.get(text).template_id;
    case "snapshots":
      return services.snapshots.get(text).snapshot_id;
    case "tokens":
      return services.accessTokens.findId(text);
    case "nodes":
      return services.nodes.get(text).node_id;
    default:
      return undefined;
  }
}

/** Undefined if the path names nothing that the caller can see. */
export function findSubjectId(
  { servicesFor }: SubjectDeps,
  c: AppContext,
  named = namedInPath(c),
): string | undefined {
  if (named === undefined) return undefined;
  try {
    return findId(servicesFor(c.get("caller")), named);
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

/** For a handler whose request names the subject in its body. Call this before the change. */
export function setSubject(deps: SubjectDeps, c: AppContext, named: NamedInPath): void {
  c.set("subject", findSubjectId(deps, c, named) ?? named.text);
  c.set("subjectName", named.text);
}

/** Runs before the handler, after which the object may be gone, or have another name. */
export function noteSubject(deps: SubjectDeps, c: AppContext): void {
  if (!isChange(c.req.method) && routePolicy(c).inside === undefined) return;
  // The page signs its visitor in later.
  const id = c.req.path.startsWith("/ui/") ? undefined : findSubjectId(deps, c);
  if (id !== undefined) c.set("subject", id);
}
