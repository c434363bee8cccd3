/**
 * The scenario `jobs`: runs a kind of job once to list its points, and then kills its leader at
 * each point. A seed gives the same run up to the leader's death.
 */
import assert from "node:assert/strict";
import type { JobRecord } from "../../../src/domain/index.ts";
import { simulateCases, type Case } from "../case-series.ts";
import { unsettled, useless } from "../daemon/settled.ts";
import { AFTER_WRITE, createJobScenario, type JobCluster } from "./cluster.ts";
import { JOB_KINDS, type JobKind } from "./kinds.ts";

/** A slow round removes unused files every 30 s. */
const SETTLE_MS = 70_000;
const POLL_MS = 250;

interface Death {
  /** The index of the point. */
  readonly at: number;
  /** The daemon restarts at once, and may lead again. Otherwise it returns after the job's end. */
  readonly restarts: boolean;
}

const isStep = (point: string): boolean => !point.startsWith(AFTER_WRITE);

/** @param points gets the points that the job has passed */
async function runCase(cluster: JobCluster, kind: JobKind, points: string[], death?: Death) {
  const { truth, sim } = cluster;
  const submit = await kind.prepare(cluster);
  const earlier = new Set(truth.jobs().map(({ job_id }) => job_id));
  let { firstDeath } = kind;
  cluster.onPoint = (point, leader) => {
    if (firstDeath !== undefined) {
      if (point !== firstDeath) return;
      firstDeath = undefined;
      return cluster.kill(leader);
    }
    if (points.length === 0 && !isStep(point)) return;
    if (points.push(point) - 1 !== death?.at) return;
    cluster.kill(leader);
    if (death.restarts) sim.world.after(300, () => leader.host.up || sim.boot(leader));
  };
  const client = cluster.client();
  const response = await client.attempt(submit);
  const { job_id } =
    truth.jobs().find((job) => !earlier.has(job.job_id)) ??
    assert.fail(`there is no job, and the request is ${response}`);
  const job = await cluster.awaitEnd(job_id);
  // The leader stores the job's end after the others have heard of it.
  await client.sleep(100);
  cluster.onPoint = undefined;
  if (death === undefined)
    assert.equal([...new Set(points.filter(isStep))].join(), kind.steps.join());
  else assert(points.length > death.at, "the point was not reached");
  checkEnd(job, kind, death);
  cluster.restartAll();
  await cluster.awaitMembers();
  await settle(cluster, () => listProblems(cluster, job));
  if (kind.error === undefined) return;
  // A failed job keeps an artifact that an earlier run has built, for a redo.
  await client.core.services.templates.delete(job.template_id, {}, client.context());
  await settle(cluster, () => listArtifacts(cluster));
}

async function settle(cluster: JobCluster, list: () => Iterable<string>): Promise<void> {
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    const [problem] = list();
    if (problem === undefined) return;
    assert(waitedMs < SETTLE_MS, problem);
    await cluster.client().sleep(POLL_MS);
  }
}

function* listArtifacts({ nodes, truth }: JobCluster): Generator<string> {
  for (const { artifact_id } of truth.artifacts()) yield `the record of ${artifact_id} stays`;
  for (const { name, machine } of nodes)
    if (machine.files.size > 0) yield `${name} keeps an artifact`;
}

function checkEnd(job: JobRecord, kind: JobKind, death: Death | undefined): void {
  const { error_code, expected_node_count, ready_node_count, failed_node_count } = job;
  assert(
    job.phases.every(({ ended_at }) => ended_at !== undefined),
    "a phase has not ended",
  );
  if (death && kind.mayLoseSource && error_code === "artifact_source_missing") return;
  // A leader that continues a failure knows the message, but not the code.
  const isContinued = death && kind.error !== undefined && error_code === "job_interrupted";
  assert(
    error_code === kind.error || isContinued,
    `the job ends with ${error_code ?? "success"}: ${job.error_message}`,
  );
  assert.equal(
    ready_node_count + failed_node_count,
    expected_node_count,
    "the job's counts of nodes disagree",
  );
}

function* listProblems({ nodes, truth }: JobCluster, job: JobRecord): Generator<string> {
  const template = truth.templates().find(({ template_id }) => template_id === job.template_id);
  const wanted = job.status === "READY" ? "READY" : "FAILED";
  if (template?.status !== wanted) yield `the template is ${template?.status ?? "missing"}`;
  for (const { name, machine, daemon } of nodes) {
    if (machine.scratch.size > 0) yield `${name} has scratch files`;
    if (wanted === "READY" && template?.display_name !== undefined) {
      const tag = daemon?.state.records.get("tag", template.display_name);
      if (tag === undefined) yield `${name} does not know the template's name`;
    }
  }
  yield* useless(nodes);
  yield* unsettled(nodes, truth);
}

function* listCases(kind: JobKind, seed: number): Generator<Case> {
  const toCase = (title: string, points: string[], death?: Death): Case => ({
    title,
    scenario: createJobScenario(kind, (cluster) => runCase(cluster, kind, points, death)),
  });
  const points: string[] = [];
  yield toCase("undisturbed", points);
  for (const [at, point] of points.entries()) {
    // A step that follows a write begins in the state that the write has left.
    const next = points[at + 1];
    if (!isStep(point) && next !== undefined && isStep(next)) continue;
    const restarts = !isStep(point) && (seed + at) % 2 === 0;
    yield toCase(`death at point ${at} (${point})`, [], { at, restarts });
  }
}

export const simulateJobs = (kind: string | undefined, seed: number) =>
  simulateCases(JOB_KINDS, kind, seed, listCases);
