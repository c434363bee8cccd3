/** Tells the caller of a missing sandbox or volume if that was lost with its node. */
import { AppError, findLoss, isAppError, splitName } from "../../../domain/index.ts";
import type { AppContext, AppDeps } from "./ports.ts";
import { routePolicy, targetParam } from "./route-table.ts";

/** The code stays, because clients take it for "gone". */
export function explainLoss({ cluster }: AppDeps["services"], error: Error, c: AppContext): Error {
  if (!isAppError(error, "sandbox_not_found") && !isAppError(error, "volume_not_found")) {
    return error;
  }
  const { target } = routePolicy(c);
  const kind = error.code === "sandbox_not_found" ? "sandbox" : "volume";
  if (target !== kind || c.get("caller") === undefined) return error;
  const key = targetParam(c);
  const report = findLoss(cluster.losses(), kind, key);
  if (report === undefined) return error;
  const name = c.get("caller").project === undefined ? key : splitName(key).name;
  const text = `${kind} ${JSON.stringify(name)} was lost with its node ${report.node_id} at ${report.at}`;
  return new AppError(error.code, text, { meta: { lost_at: report.at } });
}
