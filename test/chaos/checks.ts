/** The rules that hold once the faults have ended. Each check yields its violations. */
import { isDeepStrictEqual } from "node:util";
import { isActive } from "../support/daemon.ts";
import { ABSENT, PRESENT, type Ledger, type Possible } from "./ledger.ts";
import type { Sight } from "./sight.ts";

const MIB = 1024 ** 2;
/** Growth that is no leak: connections that come and go, code that is loaded late, caches. */
export const ALLOWED = { descriptors: 24, liveBytes: 24 * MIB, residentBytes: 128 * MIB } as const;
export type Use = Readonly<Record<keyof typeof ALLOWED, number>>;

type Check = (sight: Sight, ledger: Ledger, all: readonly Sight[]) => Iterable<string>;

function* compare(what: string, possible: Possible, id: string, seen = ABSENT) {
  const values = possible.of(id);
  if (!values.includes(seen)) yield `${what} ${id} is ${seen}, not ${values.join(" or ")}`;
}

const lost: Check = function* ({ node, templates, tags, jobs, sandboxes }, ledger) {
  const byId = new Map(templates.map((one) => [one.template_id, one]));
  for (const id of ledger.templates.ids()) {
    const seen = byId.get(id);
    yield* compare("record", ledger.templates, id, seen && PRESENT);
    if (seen === undefined) continue;
    yield* compare("the label of", ledger.labels, id, seen.labels?.["mark"]);
    if (ledger.templates.is(id, PRESENT) && seen.status === "FAILED") yield `${id} is FAILED`;
  }
  for (const name of ledger.tags.ids()) {
    const seen = tags.find((tag) => tag.name === name)?.template_id;
    // A tag goes with the last of its templates.
    if (seen === undefined && ledger.tags.of(name).some((id) => !byId.has(id))) continue;
    yield* compare("tag", ledger.tags, name, seen);
  }
  for (const [id, template] of ledger.jobs) {
    if (ledger.doomed.has(template) || jobs.some((job) => job.job_id === id)) continue;
    yield `job ${id} is absent`;
  }
  for (const id of ledger.sandboxes.ids().filter((one) => ledger.homes.get(one) === node)) {
    const seen = sandboxes.find((one) => one.sandbox_id === id);
    yield* compare("sandbox", ledger.sandboxes, id, seen?.status);
  }
};

const artifactPath = (digest: string) => `artifacts/${digest.replace(":", "/")}`;
/** Returns the template or snapshot that a path belongs to, if it is a finished replica. */
const parseReplicaPath = (path: string) =>
  /^(?:templates|snapshots)\/([^.]+)(\.g\d+)?$/.exec(path)?.[1];
export const sandboxBase = (one: Sight["sandboxes"][number]) => one.snapshot_id ?? one.template_id;

const deleted: Check = function* (sight, { bases }) {
  const { node, templates, artifacts, sandboxes, files, mounted } = sight;
  for (const path of mounted) if (!files.includes(path)) yield `${path}, which a sandbox uses`;
  const held = new Set(files.map(parseReplicaPath));
  for (const { template_id: id, status, artifact_id, replicas } of templates) {
    if (!replicas.some((one) => one.node_id === node && one.status === "READY")) continue;
    if (!held.has(id)) yield `the READY replica of ${id} has no files`;
    const artifact = artifacts.find((one) => one.artifact_id === artifact_id);
    // A sandbox that was started before the template's job failed delays the cleanup.
    const isLeaving = status === "FAILED" && sandboxes.some((one) => sandboxBase(one) === id);
    if (artifact === undefined || (artifact.status !== "READY" && !isLeaving))
      yield `the artifact of ${id} is ${artifact?.status ?? ABSENT}`;
    else if (!files.includes(artifactPath(artifact.digest))) yield `${id} has no root filesystem`;
  }
  for (const one of sandboxes.filter(({ status }) => status === "RUNNING")) {
    const isListed = templates.some(({ template_id }) => template_id === sandboxBase(one));
    if (!isListed && bases.get(one.sandbox_id) === sandboxBase(one)) {
      yield `the record of ${sandboxBase(one)}, which ${one.sandbox_id} runs on`;
    }
    if (!held.has(sandboxBase(one)))
      yield `${one.sandbox_id} runs on ${sandboxBase(one)}, which has no files`;
    if (!files.includes(`sandboxes/${one.sandbox_id}`)) yield `${one.sandbox_id} has no files`;
  }
};

/** An on-demand template has as many holders as it should have copies, and each has the image. */
const unrepaired: Check = function* ({ node, templates, artifacts, files }) {
  for (const { template_id: id, status, copies, desired_nodes = [], artifact_id } of templates) {
    if (copies === undefined || !status.endsWith("READY")) continue;
    if (desired_nodes.length !== copies) yield `${id} has the holders ${desired_nodes.join()}`;
    const digest = artifacts.find((one) => one.artifact_id === artifact_id)?.digest ?? "";
    const isWhole = files.includes(artifactPath(digest));
    if (desired_nodes.includes(node) && !isWhole) yield `this holder of ${id} has no copy`;
  }
};

const damaged: Check = function* (sight, { flipped }) {
  for (const hex of sight.damaged) {
    if (performance.now() > (flipped.get(`${sight.node} ${hex}`) ?? 0)) yield `artifact ${hex}`;
  }
};

const stuck: Check = function* (sight, _ledger, all) {
  const { isReady, cluster, jobs, templates, artifacts, sandboxes, pids } = sight;
  const isSettled = (status: string) => /READY$|^FAILED$/.test(status);
  if (!isReady) yield "the daemon is not ready";
  if (!cluster.quorum.available) yield `no quorum: ${cluster.quorum.note}`;
  for (const { node_id, liveness } of cluster.members) {
    if (liveness !== "alive") yield `${node_id} is ${liveness}`;
  }
  for (const job of jobs.filter(isActive)) yield `job ${job.job_id} is in ${job.phase}`;
  for (const { template_id: id, status, replicas } of templates) {
    if (!isSettled(status)) yield `${id} is ${status}`;
    for (const { node_id, phase } of replicas) {
      if (!isSettled(phase)) yield `the replica of ${id} on ${node_id} is in ${phase}`;
    }
  }
  for (const { artifact_id, status, digest } of artifacts) {
    // The cleanup has to wait for a sandbox that has outlived its template.
    const isUsed = all.some(({ mounted }) => mounted.includes(artifactPath(digest)));
    if (isUsed && status === "CLEANUP_PENDING") continue;
    if (!isSettled(status)) yield `artifact ${artifact_id} is ${status}`;
  }
  for (const { sandbox_id: id, status, pid = 0 } of sandboxes) {
    if (status === "STARTING") yield `${id} is STARTING`;
    if (status === "RUNNING" && !pids.includes(pid)) yield `${id} is RUNNING without a process`;
  }
};

/** Compares values too, because the state hash covers only keys and versions. */
const unequal: Check = function* (sight, _ledger, [first = sight]) {
  const content = ({ cluster, tags, templates, jobs, artifacts }: Sight) => ({
    "state hashes": cluster.state_hash,
    tags,
    templates: templates.map((one) => [one.template_id, one.status, one.labels, one.replicas]),
    jobs: jobs.map((one) => [one.job_id, one.status, one.phase, one.error_message]),
    artifacts: artifacts.map((one) => [one.artifact_id, one.status, one.digest]),
  });
  const theirs: Record<string, unknown> = content(first);
  for (const [what, own] of Object.entries(content(sight))) {
    if (!isDeepStrictEqual(own, theirs[what])) yield `${what} differ from those of ${first.node}`;
  }
};

const leaked: Check = function* ({ templates, artifacts, sandboxes, files, pids, descriptors }) {
  for (const pid of pids) if (!sandboxes.some((one) => one.pid === pid)) yield `process ${pid}`;
  const bases = new Set([
    ...templates.map((one) => one.template_id),
    ...sandboxes.map(sandboxBase),
  ]);
  const known = new Set(artifacts.map(({ digest }) => artifactPath(digest)));
  // An interrupted download is kept, so that it can be continued.
  for (const path of [...known].filter((one) => !files.includes(one))) {
    known.add(path.replace("sha256", "partial"));
  }
  for (const { sandbox_id } of sandboxes) known.add(`sandboxes/${sandbox_id}`);
  for (const path of files)
    if (!known.has(path) && !bases.has(parseReplicaPath(path) ?? "")) yield path;
  if (bases.size === 0) yield* artifacts.map(({ artifact_id }) => `artifact ${artifact_id}`);
  for (const target of descriptors) if (target.endsWith("(deleted)")) yield `descriptor ${target}`;
};

const applying =
  (checks: Record<string, Check>) =>
  (sights: readonly Sight[], ledger: Ledger): string[] =>
    Object.entries(checks).flatMap(([name, check]) =>
      sights.flatMap((sight) =>
        [...check(sight, ledger, sights)].map((what) => `${name}: ${sight.node}: ${what}`),
      ),
    );

export const violations = applying({ lost, deleted, unrepaired, damaged, stuck, unequal, leaked });
/** Applies only the checks that hold with any driver and any load. */
export const clusterViolations = applying({ unrepaired, damaged, stuck, unequal });

/** Compares what a daemon uses with what daemons used after a round without faults. */
export function growth(node: string, before: Use, now: Use): string[] {
  return (Object.keys(ALLOWED) as (keyof Use)[])
    .filter((what) => now[what] > before[what] + ALLOWED[what])
    .map((what) => `leaked: ${node}: ${what} grew from ${before[what]} to ${now[what]}`);
}
