/** The rule that deleting leads from any state back to a working node, or below a quota. */
import { join } from "node:path";
import type { StorageList, VolumeInfo } from "../../src/domain/index.ts";
import { sumAllocated, walkLiveFiles } from "../support/live-files.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import { deleteLargeFiles, listPlaces, listUndeleted } from "./large-files.ts";
import {
  exceedsQuota,
  isRunning,
  isSourceInUse,
  isVisible,
  listNeeding,
  NODES,
  OPERATOR,
  type Model,
  type Sandbox,
  type Source,
  type Volume,
} from "./model.ts";
import type { Runner } from "./operation.ts";
import { deleteSandbox, resumeSandbox, startSandbox, stopSandbox } from "./operations/sandboxes.ts";
import { deleteSnapshot } from "./operations/snapshots.ts";
import { deleteTemplate, isTemplate, toggleProtection } from "./operations/templates.ts";
import { deleteUpload } from "./operations/uploads.ts";
import { deleteVolume } from "./operations/volumes.ts";
import { estimateDisk, isShared, MIB, needs } from "./space.ts";

/** A node has recovered with this share of its disk free: it then accepts snapshots too. */
const RECOVERED_SHARE = 0.17;
/** A node with one template must work with this much of its disk. */
const MIN_DISK_MIB = 896;
/** Room for a new sandbox's first writes. */
export const MIN_QUOTA_MIB = 16;

const collectGarbage = ({ cluster }: Runner) => cluster.api(NODES[0]).send("POST /v1/gc");

function measureDiskFiles(dir: string): number {
  const files = [...walkLiveFiles(dir)].filter(({ name }) => /(^|\/)disk\//.test(name));
  return sumAllocated(files) / MIB;
}

/**
 * Deletes the large files of a sandbox, if it can run. After `gc`, those that no other object
 * shares must take no more space on the node, and none in the quota.
 */
export async function freeLargeFiles(runner: Runner, key: string, stops: boolean): Promise<void> {
  const { cluster } = runner;
  const read = () => runner.model.sandboxes[key]!;
  if (!isRunning(read()))
    await runner.attempt(read().status === "PAUSED" ? resumeSandbox : startSandbox, key);
  if (!isRunning(read())) return;
  const places = listPlaces(read(), runner.model);
  const api = cluster.api(NODES[0], read().project);
  for (const place of places) await deleteLargeFiles(api, read(), place);
  if (stops) await runner.perform(stopSandbox, key);
  await collectGarbage(runner);
  const [sandbox, { model }] = [read(), runner];
  const volume = places.length > 1 ? model.volumes[sandbox.volume ?? ""] : undefined;
  const beforeMib = estimateDisk(sandbox);
  for (const holder of [sandbox, ...(volume ? [volume] : [])])
    holder.largeFiles = holder.largeFiles?.filter(({ name }) => isShared(model, holder, name));
  sandbox.freedMib = (sandbox.freedMib ?? 0) + beforeMib - estimateDisk(sandbox);
  const compare = (holder: Sandbox | Volume, mib: number) =>
    mib <= estimateDisk(holder)
      ? []
      : [`${holder.key} (${holder.id}) takes ${mib} MiB, expected at most ${estimateDisk(holder)}`];
  const measureVolume = async ({ id }: Volume) =>
    (await cluster.api(NODES[0]).get<VolumeInfo>("/v1/volumes/{name}", id)).used_bytes / MIB;
  const dir = join(cluster.daemon(sandbox.node).dataDir, "sandboxes", sandbox.id);
  await awaitAgreement("space of deleted files", async () => [
    ...compare(sandbox, measureDiskFiles(dir)),
    ...(volume ? compare(volume, await measureVolume(volume)) : []),
  ]);
  await runner.check();
}

export const hasLargeFiles = (sandbox: Sandbox, model: Model): boolean =>
  listPlaces(sandbox, model).some(({ holder }) => listUndeleted(holder).length > 0);

type Stage = () => Promise<void>;

/** Lists the stages of deleting the chosen objects, and the sandboxes that keep them in use. */
function listStages(runner: Runner, isChosen: (object: Sandbox | Source | Volume) => boolean) {
  const deleteSandboxes = async (sandboxes: readonly Sandbox[]) => {
    for (const { key } of sandboxes) await runner.perform(deleteSandbox, key);
  };
  const deleteSources = async (kind: Source["kind"]) => {
    for (const source of Object.values(runner.model.sources)) {
      if (source.kind !== kind || !isChosen(source)) continue;
      const { key, isProtected } = source;
      if (isSourceInUse(runner.model, source))
        await deleteSandboxes(
          Object.values(runner.model.sandboxes).filter((one) => one.source === key),
        );
      if (isProtected) await runner.perform(toggleProtection, key);
      await runner.perform(isTemplate(source) ? deleteTemplate : deleteSnapshot, key);
    }
  };
  return {
    files: async () => {
      for (const sandbox of Object.values(runner.model.sandboxes).filter(isChosen))
        if (hasLargeFiles(sandbox, runner.model)) await freeLargeFiles(runner, sandbox.key, false);
    },
    sandboxes: () => deleteSandboxes(Object.values(runner.model.sandboxes).filter(isChosen)),
    snapshots: () => deleteSources("snapshot"),
    volumes: async () => {
      for (const { key } of Object.values(runner.model.volumes).filter(isChosen)) {
        await deleteSandboxes(listNeeding(runner.model, key));
        await runner.perform(deleteVolume, key);
      }
    },
    templates: () => deleteSources("template"),
  } satisfies Record<string, Stage>;
}

/** Runs stages, each followed by `gc`, until nothing is lacking. After the last that must be so. */
async function deleteUntil(runner: Runner, stages: Stage[], listLacking: () => Promise<string[]>) {
  for (const stage of stages) {
    if ((await listLacking()).length === 0) return;
    await stage();
    await collectGarbage(runner);
  }
  await awaitAgreement("recovery", listLacking);
}

/** Starts a sandbox that the model never has, runs a command in it, and deletes it. */
async function startOnce({ cluster }: Runner, caller: string, source: Source, node?: string) {
  const api = cluster.api(NODES[0], caller);
  const size = source.needsSize && { cpus: 1, memory: `${source.memoryMib}Mi` };
  const body = { template_id: source.id, node, durable: false, ...size };
  const id = String((await api.send("POST /v1/sandboxes", { body }))["sandbox_id"]);
  await runScript(api, id, "echo written > /written && busybox sync");
  await api.send("DELETE /v1/sandboxes/{id}", { params: [id] });
}

/** Prefers a template that starts without a boot. */
const findTemplate = ({ sources }: Model, caller: string): Source | undefined =>
  Object.values(sources)
    .filter((one) => isTemplate(one) && isVisible(caller, one))
    .sort((a, b) => Number(a.isOnDemand) - Number(b.isOnDemand) || a.memoryMib - b.memoryMib)[0];

export function isNodeShort({ cluster }: Runner, node: string): boolean {
  const { freeMib, totalMib } = cluster.limits.measure(node);
  return freeMib < RECOVERED_SHARE * totalMib;
}

export async function recoverNode(runner: Runner, node: string): Promise<void> {
  const { cluster } = runner;
  const { limits } = cluster;
  const template = findTemplate(runner.model, OPERATOR);
  const own = listStages(runner, (one) => ("nodes" in one ? one.nodes : [one.node]).includes(node));
  // Other nodes' objects have copies here.
  const all = listStages(runner, ({ key }) => key !== template?.key);
  const limitFiller = () => {
    const { totalMib, fillerMib } = limits.measure(node);
    const storedMib = template === undefined ? 0 : 2 * estimateDisk(template);
    limits.setFiller(node, Math.min(fillerMib, totalMib - MIN_DISK_MIB - storedMib));
    return Promise.resolve();
  };
  await deleteUntil(
    runner,
    [
      own.files,
      own.sandboxes,
      own.snapshots,
      own.volumes,
      limitFiller,
      ...Object.values(all).slice(1),
    ],
    () => Promise.resolve(isNodeShort(runner, node) ? [JSON.stringify(limits.measure(node))] : []),
  );
  await awaitAgreement("recovered node", async () => {
    const api = cluster.api(node);
    await api.download("GET /readyz");
    const { items } = await api.get<StorageList>("/v1/storage");
    const storage = items.find(({ node_id }) => node_id === node);
    return storage?.healthy && storage.mode !== "delete_only" ? [] : [JSON.stringify(storage)];
  });
  if (template === undefined) return;
  const start = () => startOnce(runner, OPERATOR, template, node);
  await (template.isOnDemand ? runner.withRoom(needs.template(undefined), start) : start());
  limits.counts.disk.recoveries++;
}

export async function isProjectShort({ cluster: { limits } }: Runner, project: string) {
  const quotaMib = limits.room.quotaMib[project] ?? Infinity;
  return (await limits.readUsedMib(project)) > quotaMib - MIN_QUOTA_MIB / 2;
}

export async function recoverProject(runner: Runner, project: string): Promise<void> {
  const { limits } = runner.cluster;
  const uploads = async () => {
    for (const upload of Object.values(runner.model.uploads))
      if (upload.project === project) await runner.perform(deleteUpload, upload.key);
  };
  const stages = Object.values(listStages(runner, (one) => one.project === project));
  await deleteUntil(runner, [...stages, uploads], async () =>
    (await isProjectShort(runner, project))
      ? [`${project} has ${await limits.readUsedMib(project)} MiB`]
      : [],
  );
  const template = findTemplate(runner.model, project);
  if (template === undefined || exceedsQuota(runner.model, project, template.memoryMib)) return;
  // The need names no project, so only a node may refuse the sandbox.
  await runner.withRoom(needs.template(undefined), () => startOnce(runner, project, template));
  limits.counts.quota.recoveries++;
}
