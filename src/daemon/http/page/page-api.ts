/** Lets the status page use the API on behalf of a visitor, so that the page needs no rules of its own. */
import { splitRoute, toApiPath } from "../../../domain/index.ts";
import type { PageApi } from "../../../ui/index.ts";
import { type FindPolicy, findMissingRole } from "../kit/route-table.ts";
import { type SandboxApiDeps, sendOnBehalf } from "./sandbox-api.ts";

export function createPageApi(deps: SandboxApiDeps & { readonly findPolicy: FindPolicy }): PageApi {
  const findPolicy = (method: string, path: string) =>
    deps.findPolicy(method, path.replace(/\?.*/, ""));
  return {
    findMissingRole(caller, route) {
      const { method, path } = splitRoute(route);
      return findMissingRole(caller, findPolicy(method, path));
    },
    send(request, { content, ...call }) {
      const { method } = splitRoute(request.route);
      const path = toApiPath(request);
      const { target: kind, deletesTarget: isDeleted = false } = findPolicy(method, path);
      // Such a path begins with /v1/sandboxes/ or /v1/volumes/, and then names its object.
      const reference = decodeURIComponent(path.split(/[/?]/)[3] ?? "");
      return sendOnBehalf(deps, {
        ...call,
        method,
        path,
        body: content?.bytes ?? (request.body && JSON.stringify(request.body)),
        contentType: content?.type,
        target:
          kind === "sandbox" || kind === "volume" ? { kind, reference, isDeleted } : undefined,
      });
    },
  };
}
