/** Logs this node's accelerator when the trial boot has chosen it, and after each change. */
import type { Log } from "../../domain/index.ts";
import type { Daemon } from "./daemon.ts";

/** @returns a function that ends the logging */
export function logAccelerator(
  { catalog, services, readAccelerator }: Daemon,
  log: Log,
  onChange: () => void,
): () => void {
  let last = "";
  const check = () => {
    const report = readAccelerator();
    if (report === undefined || report.summary === last) return;
    const { state, summary, advice } = report;
    if (state === "trying" && advice === undefined) return;
    last = summary;
    if (advice === undefined) log.info(`accelerator: ${summary}`);
    else log.warn(`accelerator: ${summary}`, { advice });
    onChange();
  };
  check();
  return catalog.subscribe(({ kind, id }) => {
    if (kind === "node" && id === services.nodeId) check();
  });
}
