/** Compares what a caller can list at a node with the model: objects, owners and quotas. */
import type {
  SandboxInfo,
  SnapshotInfo,
  TagRecord,
  TemplateInfo,
  VolumeInfo,
} from "../../src/domain/index.ts";
import type { Api } from "./client.ts";
import {
  findSourceById,
  findVolumeUser,
  isRunning,
  isVisible,
  isSharing,
  listNeeding,
  listRunning,
  OPERATOR,
  qualify,
  sumMemoryMib,
  type Model,
  type Owned,
  type Tag,
} from "./model.ts";
import { estimateUse, MIB } from "./space.ts";

interface Quota {
  readonly limits: Record<string, number | null>;
  readonly used: Record<string, number>;
  readonly disk: Record<string, number>;
}

export async function readLists(api: Api, caller: string) {
  const sandboxes = await api.list<SandboxInfo>("/v1/sandboxes?cluster=true");
  const templates = await api.list<TemplateInfo>("/v1/templates");
  return {
    caller,
    // The daemon decides when it needs temporary guests, and their image.
    sandboxes: sandboxes.filter(({ purpose }) => purpose === undefined),
    templates: templates.filter(({ purpose }) => purpose !== "empty"),
    snapshots: await api.list<SnapshotInfo>("/v1/snapshots"),
    volumes: await api.list<VolumeInfo>("/v1/volumes"),
    tags: await api.list<TagRecord>("/v1/tags"),
    uploads: await api.list<{ sha256: string; project?: string }>("/v1/uploads"),
    webhooks: await api.list<{ name: string; project?: string }>("/v1/webhooks"),
    projects: await api.list<{ name: string }>("/v1/projects"),
    quota: caller === OPERATOR ? undefined : await api.get<Quota>(`/v1/projects/${caller}/quota`),
  };
}
type Lists = Awaited<ReturnType<typeof readLists>>;

/** For each field: what is listed, and what the model expects. */
type Fields = Record<string, readonly [listed: unknown, expected: unknown]>;

const compareFields = (subject: string, fields: Fields): string[] =>
  Object.entries(fields).flatMap(([name, values]) => {
    const [listed, expected] = values.map((value) => JSON.stringify(value));
    return listed === expected ? [] : `${subject}: ${name} is ${listed}, expected ${expected}`;
  });

function compareTable<Listed, Expected extends Owned>(
  noun: string,
  [listed, expected]: readonly [readonly Listed[], readonly Expected[]],
  toId: (item: Listed) => string,
  toFields: (item: Listed, object: Expected) => Fields = () => ({}),
): string[] {
  const unexpected = listed.filter((item) => !expected.some(({ id }) => id === toId(item)));
  return [
    ...unexpected.map((item) => `unexpected ${noun}: ${JSON.stringify(item)}`),
    ...expected.flatMap((object) => {
      const subject = `${noun} ${object.key} (${object.id})`;
      const found = listed.filter((item) => toId(item) === object.id);
      if (found.length !== 1) return `${subject} is listed ${found.length} times`;
      return compareFields(subject, toFields(found[0]!, object));
    }),
  ];
}

const listVisible = <Item extends Owned>({ caller }: Lists, table: Record<string, Item>): Item[] =>
  Object.values(table).filter((object) => isVisible(caller, object));

const toTimeout = ({ end_at, idle_timeout_s }: SandboxInfo) =>
  end_at ? "fixed" : idle_timeout_s ? "idle" : "none";

const compareSandboxes = (lists: Lists, model: Model): string[] =>
  compareTable(
    "sandbox",
    [lists.sandboxes, listVisible(lists, model.sandboxes)],
    ({ sandbox_id }) => sandbox_id,
    (listed, sandbox) => ({
      project: [listed.project ?? OPERATOR, sandbox.project],
      name: [listed.name, sandbox.name],
      node: [listed.node_id, sandbox.node],
      status: [listed.status, sandbox.status],
      unreachable: [listed.unreachable, undefined],
      source: [listed.snapshot_id ?? listed.template_id, model.sources[sandbox.source]?.id],
      volume: [
        (isSharing(sandbox) ? listed.mounts : listed.volumes)?.[0]?.name,
        sandbox.volume?.split("/").at(-1),
      ],
      memory: [listed.memory_mib, sandbox.memoryMib],
      durable: [listed.durable === true, sandbox.isDurable === true],
      sleep: [listed.sleep_after_s, sandbox.sleepAfterS],
      policy: [listed.project_policy, model.projects[sandbox.project]?.policy],
      iops: [listed.limits?.disk_iops, model.projects[sandbox.project]?.policy?.max_disk_iops],
      ...(sandbox.deniedNetworks && {
        network: [
          sandbox.deniedNetworks.filter((denied) => listed.network?.deny_out?.includes(denied)),
          sandbox.deniedNetworks,
        ],
      }),
      ...(isRunning(sandbox) && {
        timeout: [toTimeout(listed), sandbox.timeout],
        note: [listed.note, undefined],
      }),
    }),
  );

function compareSources(lists: Lists, model: Model): string[] {
  const sources = listVisible(lists, model.sources);
  const snapshots = sources.filter(({ kind }) => kind === "snapshot");
  return [
    ...compareTable("snapshot", [lists.snapshots, snapshots], (one) => one.snapshot_id),
    ...compareTable(
      "template or snapshot",
      [lists.templates, sources],
      ({ template_id }) => template_id,
      (listed, source) => {
        const ready = listed.replicas.flatMap((one) => (one.status === "READY" ? one.node_id : []));
        return {
          project: [listed.project ?? OPERATOR, source.project],
          kind: [listed.kind, source.kind],
          status: [listed.status === "READY" || [listed.status, listed.last_error], true],
          label: [listed.labels["model"], source.label],
          shared: [listed.shared === true, source.isShared],
          protected: [listed.protected, source.isProtected],
          durable: [listed.durable, source.isDurable],
          sleep: [listed.sleep_after_s, source.sleepAfterS],
          "nodes without a replica": [source.nodes.filter((node) => !ready.includes(node)), []],
          copies: [Math.min(ready.length, source.copies), source.copies],
        };
      },
    ),
  ];
}

const compareVolumes = (lists: Lists, model: Model): string[] =>
  compareTable(
    "volume",
    [lists.volumes, listVisible(lists, model.volumes)],
    ({ project = OPERATOR, name }) => qualify(project, name),
    (listed, volume) => ({
      node: [listed.node_id, volume.node],
      unreachable: [listed.unreachable, undefined],
      size: [listed.size_bytes, volume.bytes],
      copies: [listed.copies ?? 1, volume.copies],
      user: [
        listed.used_by
          .map(({ sandbox_id }) => sandbox_id)
          .filter((id) => lists.sandboxes.some(({ sandbox_id }) => sandbox_id === id))
          .join(),
        findVolumeUser(model, volume.key)?.id ?? "",
      ],
      "needed by": [
        listed.needed_by?.map(({ sandbox_id, status }) => `${sandbox_id} ${status}`),
        listNeeding(model, volume.key)
          .map(({ id, status }) => `${id} ${status}`)
          .sort(),
      ],
      "use unknown on": [listed.use_unknown_on, undefined],
      snapshots: [
        (listed.snapshots ?? []).map(({ name, size_bytes }) => `${name} ${size_bytes}`).sort(),
        Object.entries(volume.snapshots)
          .map(([name, { bytes }]) => `${name} ${bytes}`)
          .sort(),
      ],
    }),
  );

/** A project also sees where the tags of shared templates point, unless it has that name itself. */
const listVisibleTags = (caller: string, model: Model): Tag[] =>
  Object.values(model.tags).flatMap((tag) => {
    const isLive = (some: Tag | undefined) => findSourceById(model, some?.history.at(-1));
    if (!isLive(tag)) return [];
    if (isVisible(caller, tag)) return tag.project === caller ? { ...tag, id: tag.name } : tag;
    const isHidden = tag.project === OPERATOR && isLive(model.tags[qualify(caller, tag.name)]);
    const history = tag.history.slice(-1);
    return findSourceById(model, history[0])?.isShared && !isHidden ? { ...tag, history } : [];
  });

function compareNames(lists: Lists, model: Model): string[] {
  const { caller } = lists;
  const projects = caller === OPERATOR ? Object.keys(model.projects).sort() : [caller];
  const toId = (project: string | undefined, name: string) =>
    name.includes("/") ? name : qualify(project ?? caller, name);
  const uploads = lists.uploads.map(({ project, sha256 }) => toId(project, sha256));
  return [
    ...compareFields("projects", { names: [lists.projects.map(({ name }) => name), projects] }),
    ...compareTable("upload", [uploads, listVisible(lists, model.uploads)], (id) => id),
    ...compareTable("webhook", [lists.webhooks, listVisible(lists, model.webhooks)], (one) =>
      toId(one.project, one.name),
    ),
    ...compareTable(
      "tag",
      [lists.tags, listVisibleTags(caller, model)],
      ({ name }) => name,
      ({ history }, tag) => ({ history: [history.map((one) => one.template_id), tag.history] }),
    ),
  ];
}

function compareQuota({ caller, quota, volumes }: Lists, model: Model): string[] {
  if (quota === undefined) return [];
  const { limits, used, disk } = quota;
  const own = <Item extends Owned>(table: Record<string, Item>) =>
    Object.values(table).filter(({ project }) => project === caller);
  const running = listRunning(model, caller);
  const volumeBytes = [
    ...own(model.volumes).map(({ bytes }) => bytes),
    ...volumes.flatMap(({ snapshots = [] }) => snapshots.map(({ used_bytes }) => used_bytes)),
  ].reduce((sum, bytes) => sum + bytes, 0);
  const has = (kind: string) => own(model.sources).some((source) => source.kind === kind);
  const sandboxes = own(model.sandboxes);
  const durable = sandboxes.filter(({ isDurable }) => isDurable);
  const isCounted = (part: string, mustBe: boolean, mayBe = mustBe): Fields => ({
    [`"${part} count for the disk"`]: [disk[part] !== 0, disk[part] === 0 ? mustBe : mayBe],
  });
  const isPaused = ({ status }: { status: string }) => status === "PAUSED";
  const bounds = Object.entries(estimateUse(model, caller)).map(([part, { least, most }]) => {
    const mib = (disk[part] ?? 0) / MIB;
    const expected = least <= mib && mib <= most ? mib : `${least} to ${most}`;
    return [`"MiB of ${part}"`, [mib, expected]] as const;
  });
  return compareFields("quota", {
    ...Object.fromEntries(bounds),
    max_sandboxes: [limits["max_sandboxes"] ?? undefined, model.projects[caller]?.maxSandboxes],
    max_memory_mib: [limits["max_memory_mib"] ?? undefined, model.projects[caller]?.maxMemoryMib],
    sandboxes: [used["sandboxes"], running.length],
    memory: [used["memory_mib"], sumMemoryMib(running)],
    volumes: [disk["volumes"], volumeBytes],
    ...isCounted("templates", has("template")),
    ...isCounted("snapshots", has("snapshot")),
    ...isCounted("uploads", own(model.uploads).length > 0),
    ...isCounted("sandboxes", sandboxes.some(isPaused), sandboxes.length > 0),
    ...isCounted("checkpoints", durable.some(isPaused), durable.length > 0),
  });
}

export const compareLists = (lists: Lists, model: Model): string[] =>
  [compareSandboxes, compareSources, compareVolumes, compareNames, compareQuota].flatMap(
    (compare) => compare(lists, model),
  );
