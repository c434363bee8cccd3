/** Tells the caller of a missing sandbox or volume if that was lost with its node. */
import { AppError, findLoss, isAppError, ownReference, splitName } from "../../../domain/index.ts";
import type { AppContext, AppDeps } from "./ports.ts";
import { routePattern, routePolicy, targetParam } from "./route-table.ts";

/** Returns the qualified id or name in the request's path, if that names such an object. */
function findKey(c: AppContext, kind: "sandbox" | "volume"): string | undefined {
  if (routePolicy(c).target === kind) return targetParam(c);
  // Any node describes a volume, so that route has no target.
  if (kind !== "volume" || routePattern(c) !== "/v1/volumes/{name}") return undefined;
  return ownReference(c.get("caller").project, c.req.param("name") ?? "");
}

/** The code stays, because clients take it for "gone". */
export function explainLoss({ cluster }: AppDeps["services"], error: Error, c: AppContext): Error {
  const isMissing = isAppError(error, "sandbox_not_found") || isAppError(error, "volume_not_found");
  if (!isMissing || c.get("caller") === undefined) return error;
  const kind = error.code === "sandbox_not_found" ? "sandbox" : "volume";
  const key = findKey(c, kind);
  const report = key === undefined ? undefined : findLoss(cluster.losses(), kind, key);
  if (key === undefined || report === undefined) return error;
  const name = c.get("caller").project === undefined ? key : splitName(key).name;
  const text = `${kind} ${JSON.stringify(name)} was lost with its node ${report.node_id} at ${report.at}`;
  return new AppError(error.code, text, { meta: { lost_at: report.at } });
}
