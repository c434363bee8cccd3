/** `doctor --sandboxes`: runs the checks in a temporary daemon, and removes all that they made. */
import { release } from "node:os";
import type { CliIo } from "../../client/api/io.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import { AppError, type Finding, isAppError, untilAborted } from "../../domain/index.ts";
import type { Config } from "../../daemon/host/config.ts";
import { readGuestAssets } from "../../runtime/guest/guest-assets.ts";
import { formatError } from "../kit/error-text.ts";
import { CHECKS, type CheckContext, type CheckResult } from "./checks.ts";
import type { HostReport } from "./report.ts";
import { readDaemonLog, startTemporaryDaemon } from "./temporary-daemon.ts";
import { openTemporaryFolder } from "./temporary-folder.ts";
import { serveTransfers } from "./transfers.ts";

const MEMORY_MIB = 256;

export interface HostCheckOptions {
  readonly config: Config;
  readonly runs: number;
  readonly burst: number;
  /** Seconds for each check. A guest on a faulty KVM hangs more often than it fails. */
  readonly timeout: number;
  readonly onFinding: (finding: Finding) => void;
}

async function toFinding(check: string, work: Promise<CheckResult>): Promise<Finding> {
  try {
    const found = await work;
    return typeof found === "string" ? { check, result: "ok", detail: found } : { ...found, check };
  } catch (error) {
    const fix = isAppError(error) ? error.meta["hint"] : undefined;
    const detail = isAppError(error, "guest_assets_missing") ? error.message : formatError(error);
    return { check, result: "fail", detail, ...(typeof fix === "string" && { fix }) };
  }
}

async function prepare(io: CliIo, dir: string, config: Config, report: HostReport) {
  const { record } = await readGuestAssets(config.guest_dir);
  const transfers = await serveTransfers();
  const daemon = await startTemporaryDaemon(io, { dir, config, reachable: transfers.addresses });
  const memoryMib = Math.max(MEMORY_MIB, record.min_memory_mib);
  return { io, daemon, transfers, report, memoryMib };
}

/** Ends after the first failure, because the later checks would only repeat its cause. */
async function* runChecks(io: CliIo, dir: string, report: HostReport, options: HostCheckOptions) {
  const stop = new AbortController();
  const interrupted = AbortSignal.any([io.interrupted, stop.signal]);
  const late = new AppError("driver_failed", `no result within ${options.timeout} s`, {
    meta: { hint: "on a busy or very slow host, raise --timeout" },
  });
  const quiet = { ...io, interrupted, err: () => undefined };
  const context: Promise<CheckContext> = prepare(quiet, dir, options.config, report);
  try {
    for (const [name, check] of Object.entries(CHECKS)) {
      const timer = io.clock.after(options.timeout * 1_000, () => stop.abort(late));
      const finding = await toFinding(name, untilAborted(context.then(check), interrupted));
      timer.cancel();
      if (io.interrupted.aborted) return;
      yield finding;
      if (finding.result !== "fail") continue;
      report.log = await readDaemonLog(dir);
      return;
    }
  } finally {
    stop.abort();
    // The daemon must not start after its folder's processes have been ended.
    await context.catch(() => undefined);
  }
}

/** @throws AppError config_invalid without a temporary folder; `Interrupted` */
export async function checkHost(io: CliIo, options: HostCheckOptions): Promise<HostReport> {
  const { runs, burst } = options;
  const report: HostReport = { host_kernel: release(), runs, burst, items: [], figures: {} };
  const add = (finding: Finding) => {
    report.items.push(finding);
    options.onFinding(finding);
  };
  // /tmp is often in memory, where a pause would cost less than on the host's disk.
  const folder = await openTemporaryFolder(io.env["TMPDIR"] || "/var/tmp");
  try {
    for await (const finding of runChecks(io, folder.path, report, options)) add(finding);
  } finally {
    const removed = folder.remove().then(() => "no process and no file is left");
    add(await toFinding("clean-up", removed));
  }
  if (io.interrupted.aborted) throw new Interrupted("the remaining checks were not run");
  return report;
}
