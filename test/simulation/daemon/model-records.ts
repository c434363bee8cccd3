/** Commands that create no templates: tags, labels, protection, retention, compat. */
import {
  ROLLBACK,
  isUsed,
  removed,
  without,
  type Cluster,
  type State,
  type TemplateState,
} from "./model.ts";
import { expectCode, has, pick, expectValue, type Act } from "./model-requests.ts";

const TAGS = ["stable", "latest"];

/**
 * Conditions for moving a tag: none, only if new, only from its target, only from another target.
 */
export const promote: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const name = pick(TAGS, second);
  const id = pick(state.templates, first);
  const now = state.tags[name]?.at(-1);
  const expectations = [undefined, null, now ?? null, pick(state.templates, first + 1)];
  const expected = expectations[second % expectations.length];
  const request = {
    template_id: id,
    ...(expected === undefined ? {} : { expected_template_id: expected }),
  };
  const call = cluster.servicesAt(node).tags.promote(name, request, cluster.context("model"));
  const isFree = expected === null && !((now ?? "") in state.templates);
  const isMoved = expected !== undefined && expected !== now && !isFree;
  const what = `tag ${name} to ${id} from ${String(expected)}`;
  if (!expectCode(what, await cluster.awaitResponse(call), isMoved ? "tag_moved" : "ok"))
    return [state];
  return [now === id ? state : pointed(state, name, id)];
};

const pointed = (state: State, name: string, ...steps: string[]): State => ({
  ...state,
  tags: { ...state.tags, [name]: [...(state.tags[name] ?? []), ...steps] },
});

/** Returns the latest earlier template that exists, and that no rollback has gone past. */
function findReturn({ templates }: State, history: readonly string[] = []): string | undefined {
  let standing: string[] = [];
  for (const [index, id] of history.entries()) {
    if (history[index - 1] === ROLLBACK) standing.length = standing.indexOf(id) + 1;
    else if (id !== ROLLBACK) standing = [...standing.filter((other) => other !== id), id];
  }
  return standing.slice(0, -1).findLast((id) => id in templates);
}

export const rollbackTag: Act = async ({ state, cluster, node, choice: { second } }) => {
  const name = pick(TAGS, second);
  const history = state.tags[name];
  const before = findReturn(state, history);
  const call = cluster.servicesAt(node).tags.rollback(name, {}, cluster.context("model"));
  const expected =
    history === undefined ? "tag_not_found" : before === undefined ? "tag_has_no_history" : "ok";
  const isBack = expectCode(`tag ${name} back`, await cluster.awaitResponse(call), expected);
  return [isBack ? pointed(state, name, ROLLBACK, before ?? "") : state];
};

export const deleteTag: Act = async ({ state, cluster, node, choice: { second } }) => {
  const name = pick(TAGS, second);
  const call = cluster.servicesAt(node).tags.delete(name, cluster.context("model"));
  const expected = name in state.tags ? "ok" : "tag_not_found";
  const isGone = expectCode(`deleting tag ${name}`, await cluster.awaitResponse(call), expected);
  return [isGone ? { ...state, tags: without(state.tags, name) } : state];
};

const said = (state: State, id: string, change: Partial<TemplateState>): State => {
  const { isProtected = false, labels = {} } = state.templates[id] ?? {};
  const next = { isProtected, labels, ...change };
  return { ...state, templates: { ...state.templates, [id]: next } };
};

export const label: Act = async ({ state, cluster, node, choice: { first, second } }) => {
  const id = pick(state.templates, first);
  const { labels = {} } = state.templates[id] ?? {};
  const key = `k${second % 2}`;
  const value = second % 3 === 0 ? null : `v${second}`;
  const replace = second % 4 === 0;
  const call = cluster
    .servicesAt(node)
    .templates.label(id, { labels: { [key]: value }, replace }, cluster.context("model"));
  expectCode(`labels of ${id}`, await cluster.awaitResponse(call), "ok");
  const kept = replace ? {} : without(labels, key);
  return [said(state, id, { labels: value === null ? kept : { ...kept, [key]: value } })];
};

export const protect: Act = async ({ state, cluster, node, choice: { first } }) => {
  const id = pick(state.templates, first);
  const isProtected = state.templates[id]?.isProtected !== true;
  const call = cluster
    .servicesAt(node)
    .templates.protect(id, isProtected, cluster.context("model"));
  expectCode(`protecting ${id}`, await cluster.awaitResponse(call), "ok");
  return [said(state, id, { isProtected })];
};

/** All templates are versions of one image, so the rule itself keeps only the newest. */
export const retain: Act = async ({ state, cluster, node }) => {
  const made = cluster.truth.templates().filter((one) => one.template_id in state.templates);
  const newest =
    made
      .map((one) => one.created_at)
      .sort()
      .at(-1) ?? "";
  const needed = new Set(
    Object.values(state.tags).flatMap((history) => [history.at(-1), findReturn(state, history)]),
  );
  const due = made
    .filter((one) => one.created_at < newest)
    .map((one) => one.template_id)
    .filter((id) => !needed.has(id) && !isUsed(state, id))
    .filter((id) => state.templates[id]?.isProtected !== true);
  const call = cluster
    .servicesAt(node)
    .retention.apply({ dryRun: false, policy: { keep_last: 1 } }, cluster.context("model"));
  const report = expectValue("retention", await cluster.awaitResponse(call));
  const gone = report.items.flatMap((one) => (one.deleted ? [one.template_id] : []));
  // Retention waits after other nodes have returned.
  const expected = report.in_touch ? due : [];
  if (gone.sort().join() !== expected.sort().join()) {
    throw new Error(`retention has deleted ${gone.join()}, not ${expected.join()}`);
  }
  return [gone.reduce(removed, state)];
};

const scan = async (cluster: Cluster, node: string) => {
  const request = { node_ids: [], all_nodes: true };
  const call = cluster.servicesAt(node).compat.rescan(request, cluster.context("model"));
  return expectValue("a scan", await cluster.awaitResponse(call)).nodes;
};

/** No replica is stale, and none is unknown and adoptable. */
export const scanAndAdopt: Act = async ({ state, cluster, node, choice: { first } }) => {
  for (const { node_id: id, stale, unknown, changed } of await scan(cluster, node)) {
    if (stale + unknown + changed > 0) throw new Error(`replicas on ${id} are stale or unknown`);
  }
  if (!has(state.templates)) return [state];
  const call = cluster
    .servicesAt(node)
    .compat.adoptBaseline(pick(state.templates, first), cluster.context("model"));
  const { updated } = expectValue("adopting", await cluster.awaitResponse(call));
  if (updated !== 0) throw new Error(`${updated} replicas of known versions were adopted`);
  return [state];
};

/** A replica from before an upgrade is not used after it, and is used again after a downgrade. */
export const upgrade: Act = async ({ state, cluster, node, choice: { first } }) => {
  const { machine } = cluster.node(node);
  const on = pick(state.templates, first);
  const before = machine.guest;
  const held = Object.keys({ ...state.templates, ...state.snapshots }).filter(
    (id) => cluster.node(node).daemon?.runtime.replicas.made(id) !== undefined,
  );
  for (const guest of ["g2", before]) {
    machine.guest = guest;
    await cluster.crash(node, false);
    const stale = guest === before ? 0 : held.length;
    const own = (await scan(cluster, node)).find((one) => one.node_id === node);
    if (own?.stale !== stale) throw new Error(`${node} has ${String(own?.stale)} stale replicas`);
    if (guest === before) break;
    const call = cluster
      .servicesAt(node)
      .sandboxes.run({ template_id: on, node: "self" }, cluster.context("model"));
    const refused = ["template_stale_needs_redo", "template_has_no_ready_replica"] as const;
    expectCode(`running ${on}, which is stale`, await cluster.awaitResponse(call), ...refused);
  }
  return [state];
};

const onOthers = <T extends { readonly node: string }>(
  all: Readonly<Record<string, T>>,
  node: string,
): Record<string, T> =>
  Object.fromEntries(Object.entries(all).filter(([, placed]) => placed.node !== node));

export const withoutSandboxes = (state: State, node: string): State => ({
  ...state,
  sandboxes: onOthers(state.sandboxes, node),
});

/** Removes a node, with its refs. */
export const removeNode: Act = async ({ state, cluster, node, choice: { second } }) => {
  const others = state.members.filter((one) => one !== node);
  const gone = pick(others, second);
  await cluster.removeNode(gone, node);
  const left = withoutSandboxes(state, gone);
  const members = state.members.filter((one) => one !== gone);
  const snapshots = Object.fromEntries(
    Object.entries(state.snapshots).map(([id, one]) => [
      id,
      one.node === gone ? { ...one, failed: true } : one,
    ]),
  );
  return [{ ...left, members, snapshots, refs: onOthers(state.refs, gone) }];
};
