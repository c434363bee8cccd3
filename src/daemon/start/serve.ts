/** The service as a process: signals, reloads, the service manager, and the first join. */
import { createHash } from "node:crypto";
import {
  AppError,
  errorText,
  isAppError,
  LIMITS,
  withTimeLimit,
  type Clock,
  type ErrorCode,
  type Log,
  type Random,
  type ToCommandLine,
} from "../../domain/index.ts";
import { createBulk } from "../../system/bulk/bulk.ts";
import { skipHoles } from "../../system/bulk/skip-holes.ts";
import type { Config, LoadedConfig } from "../host/config.ts";
import { createDataFolder } from "../host/create-data-folder.ts";
import { watchProcess } from "../host/lifecycle.ts";
import { chooseFormat, createLog, type LevelledLog } from "../host/log.ts";
import { createLogOutput, standardSink } from "../host/log-output.ts";
import { createMetrics } from "../host/metrics.ts";
import { createRecentLog } from "../host/recent-log.ts";
import { createNotifier } from "../host/systemd.ts";
import { RestartListener } from "../http/server/restart-listener.ts";
import { listExtents } from "../../system/files/file-extents.ts";
import { unusableFiles } from "./check.ts";
import { startDaemon, type Daemon } from "./daemon.ts";
import { watchLoopLag } from "./health.ts";
import { pauseBeforeExit } from "./host-shutdown.ts";
import { openTracer } from "./tracing.ts";

const STATUS_MS = 30_000;

export interface ProcessPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly version: string;
  readonly toCommandLine?: ToCommandLine;
}

/**
 * Runs the daemon until a signal ends it, and restarts it when its cluster membership changes.
 * @param readAgain reads the configuration, at the start and at each reload
 * @param recordStart called once this process has the data folder
 */
export async function serve(
  readAgain: () => Promise<LoadedConfig>,
  env: NodeJS.ProcessEnv,
  { clock, random, version, toCommandLine }: ProcessPorts,
  recordStart: (dataDir: string) => Promise<void>,
): Promise<void> {
  const loaded = await readAgain();
  let { config } = loaded;
  await createDataFolder(config.data_dir, env);
  // Also for the files that libraries and the programs of drivers create.
  process.umask(0o077);
  const joinToken = config.join;
  const output = createLogOutput({
    sink: standardSink(2),
    clock,
    // Logged as an error so that it shows at every level: the lost lines may have been errors.
    onLost: (lines, reason) => log.error("log lines could not be written", { lines, reason }),
  });
  const recent = createRecentLog();
  const log = createLog({
    level: config.log_level,
    format: chooseFormat(config.log_format, process.stderr, env["JOURNAL_STREAM"]),
    clock,
    write: (line) => output.write(line),
    keep: recent.keep,
  });
  process.once("exit", () => output.flush());
  for (const reason of await unusableFiles(loaded)) {
    log.warn("a configured file cannot be used now", { reason });
  }
  const notifier = createNotifier(env, clock, log);
  let serving: Daemon | undefined;
  const { stopped } = watchProcess(process, log, async () => {
    if (serving === undefined) return log.warn("a reload has to wait until the daemon is ready");
    const reloaded = serving;
    await notifier.reloading();
    try {
      config = await applyChanges(reloaded, config, (await readAgain()).config, log);
    } finally {
      await notifier.ready(reloaded.status());
    }
  });
  let metrics = createMetrics(version, process.version);
  const lag = watchLoopLag(clock, (lagMs) => metrics.loopDelay(lagMs));
  const reader = createBulk(clock);
  const bulk = { ...reader, readManifest: skipHoles(reader.readManifest, listExtents) };
  const tracer = await openTracer({ config, version, clock, log }, env);
  const departure = { hasLeft: false };
  const restartListener =
    config.cluster_secret_file === "" ? undefined : new RestartListener(clock, log);
  const begin = async (running: Config) => {
    metrics = createMetrics(version, process.version);
    metrics.watchLog(() => output.lostLines());
    const debug = { loaded, environment: env, recentLog: recent.lines };
    return startDaemon({
      version,
      log,
      clock,
      random,
      bulk,
      tracer,
      departure,
      debug,
      config: running,
      metrics,
      loopLagMs: lag,
      restartListener,
      toCommandLine,
    });
  };
  let daemon = await begin(config);
  await recordStart(config.data_dir).catch((err: unknown) =>
    log.warn("the options of this start were not stored for `daemon restart`", { err }),
  );
  await joinAtFirstStart(daemon, joinToken, log);
  for (;;) {
    const { url } = daemon.listening;
    log.info("ready", { url, page: `${url}/ui/`, version, data_dir: config.data_dir });
    await notifier.ready(daemon.status());
    serving = daemon;
    const quiet = keepManagerInformed(daemon, notifier, clock);
    const endLog = logAccelerator(daemon, log, () => void notifier.status(daemon.status()));
    const ended = await Promise.race([
      stopped.then((signal) => ({ signal })),
      daemon.restartWanted.then((reason) => ({ reason })),
      daemon.failed.then((error) => ({ error })),
    ]);
    serving = undefined;
    quiet();
    endLog();
    const text = daemon.describeWork();
    if ("signal" in ended) {
      log.info("stopping", { signal: ended.signal, status: text });
      await notifier.stopping();
      const onProgress = () => notifier.extendStop();
      const { data_dir: dataDir } = config;
      await pauseBeforeExit(ended.signal, { daemon, dataDir, clock, log, onProgress });
      return end(daemon, log, clock).finally(() => tracer?.close());
    }
    if ("error" in ended) {
      log.error("this daemon must stop", { code: ended.error.code, status: text });
      await notifier.stopping();
      await end(daemon, log, clock).finally(() => tracer?.close());
      throw ended.error;
    }
    log.info("restarting", { reason: ended.reason });
    const { port } = daemon.listening;
    restartListener?.expect(ended.reason);
    await end(daemon, log, clock);
    // Clients know the port by now, also when it was a free one at first.
    daemon = await begin({ ...config, listen: { ...config.listen, port } });
  }
}

async function end(daemon: Daemon, log: LevelledLog, clock: Clock): Promise<void> {
  try {
    // Work that hangs must not keep the host from shutting down.
    const ms = LIMITS.shutdownGraceMs;
    const toError = () => new AppError("internal", `not everything stopped within ${ms} ms`);
    await withTimeLimit(daemon.stop(), { clock, ms, toError });
    log.info("stopped");
  } catch (error) {
    const level = isAppError(error, "catalog_degraded") ? "warn" : "error";
    log[level]("not everything stopped cleanly", { err: error, text: errorText(error) });
    throw error;
  }
}

/** Key of the setting with the hash of the configured token that this node has joined with. */
const JOINED_WITH = "joined-with";

/**
 * Join errors that persist until this node's configuration changes. A taken name is not among them:
 * it becomes free when its previous owner, perhaps this host, is neither member nor voter.
 */
const PERMANENT_JOIN_ERRORS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "join_token_invalid",
  "join_token_expired",
  "join_token_used",
  "join_token_revoked",
  "cluster_mismatch",
  "node_has_templates",
]);

/** The exit code tells a supervisor whether a restart can help. */
function asConfiguration(error: unknown): unknown {
  if (!isAppError(error) || !PERMANENT_JOIN_ERRORS.has(error.code)) return error;
  const hint =
    "make another token on a member (`templatecenter cluster token`), correct join in the " +
    "configuration, or leave it out to start standalone";
  const text = "this node cannot join with the token of its configuration";
  return new AppError("config_invalid", text, { cause: error, meta: { hint } });
}

/**
 * A unit file or a container may keep the token forever, so it is used only until this node first
 * becomes a member. A node that has left must not rejoin, or exit because of the token, at its next
 * start.
 */
async function joinAtFirstStart(daemon: Daemon, token: string, log: Log): Promise<void> {
  if (token === "") return;
  const settings = daemon.catalog.table("setting");
  const mark = createHash("sha256").update(token).digest("hex");
  const isUsed = (await settings.get(JOINED_WITH)) === mark;
  if (!daemon.services.cluster.view().clustered) {
    if (isUsed) {
      log.info("this node was a member with the configured join token before: it stays standalone");
      return;
    }
    log.info("joining the cluster of the token");
    try {
      await daemon.services.cluster.join({ token }, { requestId: "start", actor: "start" });
    } catch (error) {
      throw asConfiguration(error);
    }
  }
  if (!isUsed) await settings.put(JOINED_WITH, mark);
}

/**
 * Applies the settings that can change at run time, and logs those that need a restart.
 * @returns the configuration that is in effect now
 * @throws AppError config_invalid, before anything has changed
 */
async function applyChanges(
  daemon: Daemon,
  before: Config,
  next: Config,
  log: LevelledLog,
): Promise<Config> {
  // Whether there is a token file at all also decides about the listener and the guests' network.
  const hasFile = before.api_token_file !== "" && next.api_token_file !== "";
  const running = hasFile ? { ...before, api_token_file: next.api_token_file } : before;
  const isReplaced = hasFile && (await daemon.reloadApiToken(running));
  const isSame = (key: keyof Config) => JSON.stringify(running[key]) === JSON.stringify(next[key]);
  const fixed = (Object.keys(next) as (keyof Config)[]).filter(
    (key) => key !== "log_level" && !key.endsWith("_ms"),
  );
  const restart = fixed.filter((key) => !isSame(key));
  log.setLevel(next.log_level);
  log.info("configuration read again", {
    log_level: next.log_level,
    needs_restart: restart.join(",") || "nothing",
    applied: isReplaced ? "log_level,api_token_file" : "log_level",
  });
  return running;
}

function keepManagerInformed(
  daemon: Daemon,
  notifier: ReturnType<typeof createNotifier>,
  clock: Clock,
): () => void {
  const unwatch = notifier.watch(() => daemon.alive());
  let last = "";
  let timer: { cancel(): void };
  const reportStatus = () => {
    const text = daemon.status();
    if (text !== last) void notifier.status((last = text));
    timer = clock.after(STATUS_MS, reportStatus);
  };
  timer = clock.after(STATUS_MS, reportStatus);
  return () => {
    unwatch();
    timer.cancel();
  };
}

/**
 * Logs this node's accelerator when the trial boot has chosen it, and after each change.
 * @returns a function that ends the logging
 */
function logAccelerator(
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
