/** Cuts the power of hosts, and compares what the lists of objects do not show: logs and exports. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { isActiveJob, type JobInfo } from "../../src/domain/index.ts";
import type { Cluster } from "./cluster.ts";
import { Finding } from "./finding.ts";
import { toChecksum } from "./guests.ts";
import {
  fallsAsleep,
  isRunning,
  NODES,
  remove,
  stopGuest,
  type Model,
  type Sandbox,
  type Source,
} from "./model.ts";
import type { Runner } from "./operation.ts";
import { awaitRestarts, awaitSleep } from "./operations/sandboxes.ts";

/** Older jobs have had their power cuts, or the time to reach the disk. */
const RECENT_JOBS = 3;

/** Reads the logs that are complete: those of resting sandboxes, and of the latest ended jobs. */
async function listLogReaders(cluster: Cluster, node: string, resting: readonly Sandbox[]) {
  const api = cluster.api(node);
  const readers = new Map<string, () => Promise<string[]>>();
  for (const { key, id } of resting) {
    readers.set(key, async () =>
      String(await api.download("GET /v1/sandboxes/{id}/log", { params: [id] })).split("\n"),
    );
  }
  const views = await Promise.all(
    NODES.map((viewer) => cluster.api(viewer).list<JobInfo>("/v1/jobs")),
  );
  // Each node flushes its lines when it learns of the job's end.
  const hasEnded = (id: string) =>
    views.every((jobs) => jobs.some((job) => job.job_id === id && !isActiveJob(job)));
  for (const { job_id } of views[0]!.slice(0, RECENT_JOBS)) {
    if (!hasEnded(job_id)) continue;
    readers.set(job_id, async () => {
      const { items } = await api.get<{ items: unknown[] }>("/v1/jobs/{id}/log", job_id);
      return items.map((line) => JSON.stringify(line));
    });
  }
  return readers;
}

/** @returns the function that throws a Finding if one of these logs has lost a line */
async function noteLogs(cluster: Cluster, node: string, resting: readonly Sandbox[]) {
  const readers = [...(await listLogReaders(cluster, node, resting))];
  const before = await Promise.all(readers.map(([, read]) => read()));
  return async () => {
    for (const [index, [name, read]] of readers.entries()) {
      const after = new Set(await read());
      const lost = before[index]!.find((line) => !after.has(line));
      if (lost !== undefined) throw new Finding("log", `a power cut took from ${name}: ${lost}`);
    }
  };
}

/**
 * Lists the nodes that have these sandboxes and volumes in any of the models. For other objects it
 * lists all nodes, because any node that keeps its power would make up for the others' losses.
 */
export function listHosts(models: readonly Model[], keys: readonly string[]): readonly string[] {
  const hosts = NODES.filter((node) =>
    models.some(({ sandboxes, volumes }) =>
      keys.some((key) => (sandboxes[key] ?? volumes[key])?.node === node),
    ),
  );
  return hosts.length > 0 ? hosts : NODES;
}

/** The hosts lose what they have not flushed, and boot. The caller compares their objects. */
export async function cutPower(runner: Runner, nodes: readonly string[]): Promise<void> {
  const { cluster, model } = runner;
  const affected = Object.values(model.sandboxes).filter(({ node }) => nodes.includes(node));
  // A sleeping sandbox survives its host, so the model has to know whether it sleeps.
  for (const sandbox of affected.filter(fallsAsleep))
    await awaitSleep(runner, sandbox.node, sandbox);
  // Their owners have allowed a power cut to damage their disks.
  const damaged = affected.filter(
    (sandbox) => sandbox.skipsSync && sandbox.status !== "PAUSED" && !fallsAsleep(sandbox),
  );
  const resting = affected.filter((sandbox) => !isRunning(sandbox) && !damaged.includes(sandbox));
  const checkLogs = await noteLogs(cluster, nodes[0]!, resting);
  await cluster.cutPower(nodes);
  for (const sandbox of affected) {
    if (!isRunning(sandbox) || fallsAsleep(sandbox)) continue;
    stopGuest(sandbox);
    if (sandbox.restarts) sandbox.status = "RUNNING";
  }
  for (const { node, id, key } of damaged) {
    await cluster.api(node).send("DELETE /v1/sandboxes/{id}", { params: [id] });
    remove(model.sandboxes, key);
  }
  await checkLogs();
  for (const node of nodes) await awaitRestarts(runner, node);
}

/** Exports with the command line, and cuts the power of the machine that has got the file. */
export async function exportAcrossPowerCut(cluster: Cluster, node: string, source: Source) {
  const path = join(cluster.operatorDisk.path, source.key);
  const group = source.kind === "template" ? "tpl" : "snapshot";
  const { code, stderr } = await cluster.daemon(node).cli([group, "export", source.id, "-o", path]);
  if (code !== 0) throw new Finding("export", stderr);
  const written = toChecksum(await readFile(path));
  cluster.operatorDisk.cutPower();
  const found = await readFile(path).then(toChecksum, String);
  if (found !== written) throw new Finding("export", `a power cut has left ${found} of ${path}`);
  await rm(path);
}
