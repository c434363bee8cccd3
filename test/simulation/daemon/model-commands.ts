/** Sequential commands of a sequence: templates, sandboxes, snapshots and refs. */
import type { RedoRequest } from "../../../src/domain/index.ts";
import { PLAIN, isTagged, isUsed, removed, without, type State } from "./model.ts";
import {
  acquire,
  commit,
  create,
  createPrepared,
  expectCode,
  listIds,
  isHeldBy,
  madeBy,
  moved,
  pick,
  redo,
  removal,
  rollback,
  snapshot,
  expectValue,
  type Act,
} from "./model-requests.ts";

export const grown = (state: State, ...ids: readonly string[]): State => ({
  ...state,
  templates: { ...state.templates, ...Object.fromEntries(ids.map((id) => [id, PLAIN])) },
});

export const createOne: Act = async ({ state, cluster, node, choice: { first } }) => [
  grown(state, await madeBy(cluster, await cluster.awaitResponse(create(cluster, node, first)))),
];

/** Two nodes get the same request at once: this gives two templates, but one build. */
export const createTwice: Act = async ({ state, cluster, choice: { first } }) => {
  const [one = "", other = ""] = state.members;
  const both = [() => create(cluster, one, first), () => create(cluster, other, first)];
  const templates: string[] = [];
  for (const outcome of await cluster.atOnce(0, both))
    templates.push(await madeBy(cluster, outcome));
  return [grown(state, ...templates)];
};

/** Makes a template from a prepared request, over an existing root filesystem. */
export const createLike: Act = async ({ state, cluster, node, choice: { first } }) => {
  const outcome = createPrepared(cluster, node, pick(state.templates, first));
  const { template_id: id } = expectValue(
    "a prepared request",
    await cluster.awaitResponse(outcome),
  );
  return [grown(state, id)];
};

/**
 * Guests cannot boot on one node. Only its replica fails, and a redo of failed replicas repairs it.
 */
export const createPartly: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const broken = pick(state.members, second);
  const { machine } = cluster.node(broken);
  machine.boots = false;
  const { job_id: jobId } = expectValue(
    "a template",
    await cluster.awaitResponse(create(cluster, node, first)),
  );
  const job = await cluster.jobEnd(jobId);
  machine.boots = true;
  const id = job?.template_id ?? "";
  const status = () => cluster.truth.templates().find((one) => one.template_id === id)?.status;
  if (status() !== "PARTIALLY_READY") throw new Error(`${id} is ${String(status())}`);
  const request = first % 2 === 0 ? { failed_only: true } : failedOn(broken);
  const outcome = await cluster.awaitResponse(redo(cluster, node, id, request));
  return [grown(state, await madeBy(cluster, outcome))];
};

const failedOn = (node: string): RedoRequest => ({
  failed_only: true,
  distribution_scope: [node],
});

export const removeOne: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const id = pick(listIds(state), first);
  const force = second % 3 === 0;
  const outcome = await cluster.awaitResponse(removal(cluster, state, node, id, { force }));
  const inUse = id in state.snapshots ? "snapshot_in_use" : "template_in_use";
  const isKept = state.templates[id]?.isProtected === true;
  const isNeeded = isUsed(state, id) || (isTagged(state, id) && !force);
  const expected = isKept ? "template_protected" : isNeeded ? inUse : "ok";
  return [expectCode(`deleting ${id}`, outcome, expected) ? removed(state, id) : state];
};

/** Redoes a template: on all nodes, on one, from the root filesystem, or where one failed. */
export const redoOne: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const at = pick(state.members, first);
  const requests: readonly RedoRequest[] = [
    {},
    { distribution_scope: [at] },
    { memory_only: true },
    { failed_only: true },
    failedOn(at),
  ];
  const request = requests[second % requests.length] ?? {};
  const outcome = await cluster.awaitResponse(
    redo(cluster, node, pick(state.templates, first), request),
  );
  if (request.failed_only !== true) await madeBy(cluster, outcome);
  // Between two commands no existing object is FAILED.
  else expectCode("a redo of what failed", outcome, "no_failed_template_replicas");
  return [state];
};

export const run: Act = async ({ state, cluster, node, choice: { first } }) => {
  const on = pick(listIds(state), first);
  const isHere = isHeldBy(cluster, node, on);
  const call = cluster
    .servicesAt(node)
    .sandboxes.run({ template_id: on, node: "self" }, cluster.context("model"));
  const outcome = await cluster.awaitResponse(call);
  expectCode(`running ${on}`, outcome, isHere ? "ok" : "template_has_no_ready_replica");
  if (!("value" in outcome)) return [state];
  const { sandbox_id: id } = outcome.value;
  return [{ ...state, sandboxes: { ...state.sandboxes, [id]: { node, on } } }];
};

export const end: Act = async ({ state, cluster, choice: { first } }) => {
  const id = pick(state.sandboxes, first);
  const { node = "" } = state.sandboxes[id] ?? {};
  const call = cluster.servicesAt(node).sandboxes.delete(id, cluster.context("model"));
  expectCode(`ending ${id}`, await cluster.awaitResponse(call), "ok");
  return [{ ...state, sandboxes: without(state.sandboxes, id) }];
};

export const snapshotOne: Act = async ({ state, cluster, node, choice: { first } }) => {
  const id = pick(state.sandboxes, first);
  const taken = expectValue(
    `a snapshot of ${id}`,
    await cluster.awaitResponse(snapshot(cluster, node, id)),
  );
  return [withSnapshot(state, taken.snapshot_id, id)];
};

export const withSnapshot = (state: State, id: string, of: string): State => ({
  ...state,
  snapshots: {
    ...state.snapshots,
    [id]: { of, node: state.sandboxes[of]?.node ?? "", failed: false },
  },
});

export const commitOne: Act = async ({ state, cluster, node, choice: { first } }) => {
  const outcome = await cluster.awaitResponse(commit(cluster, node, pick(state.sandboxes, first)));
  return [grown(state, await madeBy(cluster, outcome))];
};

export const rollbackOne: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const sandbox = pick(state.sandboxes, first);
  const to = pick(state.snapshots, second);
  const { of = "", failed = false } = state.snapshots[to] ?? {};
  const outcome = await cluster.awaitResponse(rollback(cluster, node, sandbox, to));
  const expected = failed ? "wrong_status" : of === sandbox ? "ok" : "snapshot_foreign";
  const isBack = expectCode(`putting ${sandbox} back to ${to}`, outcome, expected);
  return [isBack ? moved(state, sandbox, to) : state];
};

export const acquireOne: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const on = pick(listIds(state), first);
  const at = pick(state.members, second);
  const sandbox = `ext-${at}-${first % 2}`;
  const isHere = isHeldBy(cluster, at, on);
  const outcome = await cluster.awaitResponse(acquire(cluster, node, { at, sandbox, on }));
  const expected = isHere ? "ok" : "template_has_no_ready_replica";
  if (!expectCode(`a ref of ${on} at ${at}`, outcome, expected)) return [state];
  return [{ ...state, refs: { ...state.refs, [sandbox]: { node: at, on } } }];
};

export const release: Act = async ({ state, cluster, node, choice: { first } }) => {
  const sandbox = pick(state.refs, first);
  const call = cluster.servicesAt(node).refs.release(sandbox, "ended", cluster.context("model"));
  expectCode(`releasing ${sandbox}`, await cluster.awaitResponse(call), "ok");
  return [{ ...state, refs: without(state.refs, sandbox) }];
};

export const collect: Act = async ({ state, cluster, node }) => {
  const call = cluster
    .servicesAt(node)
    .artifacts.collectGarbage({ dryRun: false }, cluster.context("model"));
  expectCode("collecting", await cluster.awaitResponse(call), "ok");
  return [state];
};
