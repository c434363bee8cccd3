/** The running daemon's part of a debug bundle. Only the daemon knows which values to hide. */
import { setImmediate } from "node:timers/promises";
import {
  isActiveJob,
  type Clock,
  type JobInfo,
  type JobLogLine,
  type Services,
} from "../../domain/index.ts";
import type { LoadedConfig } from "../host/config.ts";
import { redactFields } from "./fields.ts";
import { DebugFiles } from "./files.ts";
import { isOwnLine, redactLogLine } from "./log-lines.ts";
import { listSecrets } from "./settings.ts";
import { createCleanText, redactPatterns, type CleanText } from "./texts.ts";

/** Keeps a bundle small enough for an attachment, whatever the size of the cluster. */
const MAX_ITEMS = { records: 200, jobLogs: 20, jobLines: 500 } as const;
/** Time after which the work yields to gossip and other requests. */
const TURN_MS = 5;

export interface ReportDeps {
  readonly services: Services;
  readonly loaded: LoadedConfig;
  readonly environment: NodeJS.ProcessEnv;
  readonly version: string;
  readonly clock: Clock;
  readonly recentLog: () => readonly string[];
  readonly metrics: () => Promise<string>;
  readonly readiness: () => object;
  /** Values of the environment that a sandbox was started with. */
  readonly valuesOfSandbox: (sandboxId: string) => readonly string[];
}

async function mapInSlices<T, U>(
  clock: Clock,
  all: Iterable<T>,
  map: (item: T) => U,
): Promise<U[]> {
  const mapped: U[] = [];
  let until = 0;
  for (const item of all) {
    if (clock.monotonic() >= until) {
      await setImmediate();
      until = clock.monotonic() + TURN_MS;
    }
    mapped.push(map(item));
  }
  return mapped;
}

/** Lists the newest jobs, and older ones that have failed or still run. */
function selectJobs(services: Services): JobInfo[] {
  const filters = ["RUNNING", "FAILED"].map((status) => ({ status, limit: MAX_ITEMS.jobLogs }));
  const jobs = [{ limit: MAX_ITEMS.records }, ...filters].flatMap(
    (filter) => services.jobs.list(filter).items,
  );
  return [...new Map(jobs.map((job) => [job.job_id, job])).values()];
}

async function jobLogText(
  { services, clock }: ReportDeps,
  jobId: string,
  { clean, includeOutput }: { readonly clean: CleanText; readonly includeOutput: boolean },
): Promise<string> {
  const { items, unanswered } = await services.jobs.log(jobId);
  const lines = items.filter((line) => includeOutput || isOwnLine(line)).slice(-MAX_ITEMS.jobLines);
  const formatLine = ({ at, level, message }: JobLogLine) => `${at} ${level} ${clean(message)}\n`;
  return [
    ...(await mapInSlices(clock, lines, formatLine)),
    `(${lines.length} of ${items.length} lines)\n`,
    ...unanswered.map(({ node_id }) => `(${node_id} has more lines, but did not respond)\n`),
  ].join("");
}

/** @param includeOutput also includes what guests have printed in jobs */
export async function debugReport(deps: ReportDeps, includeOutput: boolean) {
  const { services, loaded, environment, clock } = deps;
  const limit = MAX_ITEMS.records;
  const jobs = selectJobs(services);
  const templates = services.templates.list({ limit }).items;
  const snapshots = services.snapshots.list({ limit }).items;
  const sandboxes = (await services.sandboxes.list({ limit, all: true })).items;
  const ids = new Set([...jobs, ...templates, ...sandboxes].map((filter) => filter.template_id));
  for (const { snapshot_id } of snapshots) ids.add(snapshot_id);
  const secrets = [
    ...listSecrets(loaded, environment),
    ...(await mapInSlices(clock, ids, (id) => services.templates.givenValues(id))).flat(),
    ...sandboxes.flatMap(({ sandbox_id }) => deps.valuesOfSandbox(sandbox_id)),
  ];
  const clean = createCleanText(secrets);
  const listed = (all: readonly object[]) =>
    mapInSlices(clock, all, (it) => redactFields(it, clean));
  const readers = {
    "readiness.json": () => redactFields(deps.readiness(), clean),
    "cluster.json": () => redactFields(services.cluster.view(), clean),
    "nodes.json": () => listed(services.nodes.list()),
    "refused-messages.json": () => listed(services.cluster.refusedMessages()),
    "jobs.json": () => listed(jobs),
    "templates.json": () => listed(templates),
    "snapshots.json": () => listed(snapshots),
    "sandboxes.json": () => listed(sandboxes),
    "metrics.txt": async () =>
      (await mapInSlices(clock, (await deps.metrics()).split("\n"), redactPatterns)).join("\n"),
    "log.jsonl": async () =>
      (await mapInSlices(clock, deps.recentLog(), (line) => redactLogLine(line, clean))).join(""),
  };
  const bundle = new DebugFiles(clock, clean);
  await bundle.addHost({ ...deps, dataDir: loaded.config.data_dir });
  for (const [name, read] of Object.entries(readers)) await bundle.add(name, read);
  const ofJobs = { clean: includeOutput ? createCleanText(secrets, true) : clean, includeOutput };
  const troubled = jobs.filter((job) => job.status === "FAILED" || isActiveJob(job));
  // Reads the job logs in parallel, because each may wait for a member that is down.
  await Promise.all(
    troubled
      .slice(0, MAX_ITEMS.jobLogs)
      .map(({ job_id: id }) => bundle.add(`jobs/${id}.log`, () => jobLogText(deps, id, ofJobs))),
  );
  return { files: bundle.files, missing: bundle.missing };
}
