/** The model's estimates of disk space, by which it judges refusals. All sizes are in MiB. */
import { STORAGE_THRESHOLDS } from "../../src/domain/index.ts";
import type { RequestError } from "./client.ts";
import {
  listHolders,
  NODES,
  type Holder,
  type Model,
  type Owned,
  type Sandbox,
  type Source,
  type Volume,
} from "./model.ts";

export const MIB = 2 ** 20;
/** The small files of a disk, and the tables of its file system and layers. */
export const SMALL_FILES_MIB = 24;
/** The state of a guest's devices, and what a boot writes. */
const BOOT_MIB = 64;
/** The boot of a base snapshot, which an on-demand template may need on any node. */
const BASE_MIB = 256 + BOOT_MIB;
/** What a node may have reserved beside a request, as for a guest that falls asleep. */
const BACKGROUND_MIB = 128;

/** The most that a request can need. A request without a need must never be refused for space. */
export interface Need {
  /** The nodes that it may write to, and the most that it writes to one of them. */
  readonly nodes: readonly string[];
  readonly mib: number;
  /** A node refuses it from its second threshold on, and not only from the third. */
  readonly isOptional?: boolean;
  /** The project in whose quota it counts, with at most `mib`. */
  readonly project?: string;
  /** It makes a new object, which a project above its quota must not get. */
  readonly isNew?: boolean;
}

/** What the test has measured and set itself. */
export interface Room {
  readonly totalMib: number;
  /** The least free space that each node has had lately. */
  readonly freeMib: Readonly<Record<string, number>>;
  /** Only the projects with a quota that can be reached. */
  readonly quotaMib: Readonly<Record<string, number>>;
}

export type Limit = "disk" | "quota";

const sum = (values: readonly number[]): number => values.reduce((total, one) => total + one, 0);

/** Deleted files count too, until the model has seen their space come back. */
export const estimateDisk = ({ largeFiles = [] }: Holder): number =>
  SMALL_FILES_MIB + sum(largeFiles.map(({ mib, unconfirmedMib = 0 }) => mib + unconfirmedMib));

/** Memory is saved in layers, which may have a page twice. */
const estimateSaved = (guest: Sandbox | Source): number =>
  estimateDisk(guest) + 2 * guest.memoryMib;

const estimateCheckpoint = (sandbox: Sandbox, volume?: Volume): number =>
  estimateSaved(sandbox) + (sandbox.freedMib ?? 0) + (volume ? estimateVolume(volume) : 0);

export const estimateVolume = (volume: Volume): number =>
  sum([volume, ...Object.values(volume.snapshots)].map(estimateDisk));

/** Returns the least and the most that each kind of object takes of a project's quota. */
export function estimateUse(model: Model, project: string) {
  const own = <Item extends Owned>(table: Record<string, Item>) =>
    Object.values(table).filter((one) => one.project === project);
  const [sandboxes, sources, volumes] = [
    own(model.sandboxes),
    own(model.sources),
    own(model.volumes),
  ];
  const ofKind = (kind: string) => sources.filter((one) => one.kind === kind);
  const listPresent = ({ largeFiles = [] }: Holder) =>
    largeFiles.filter(({ state }) => state === "present");
  const unshared = sandboxes.flatMap((sandbox) =>
    listPresent(sandbox).filter(({ name }) => !isShared(model, sandbox, name)),
  );
  const volumeMib = sum(volumes.map(({ bytes }) => bytes / MIB));
  const durable = sandboxes.filter(({ isDurable }) => isDurable);
  return {
    sandboxes: {
      least: sum(unshared.map(({ mib }) => mib)),
      most: sum(
        sandboxes.map((one) => (one.status === "STOPPED" ? estimateDisk : estimateSaved)(one)),
      ),
    },
    snapshots: { least: 0, most: sum(ofKind("snapshot").map(estimateSaved)) },
    templates: { least: 0, most: sum(ofKind("template").map(estimateSaved)) },
    checkpoints: {
      least: 0,
      most: sum(durable.map((one) => estimateCheckpoint(one, model.volumes[one.volume ?? ""]))),
    },
    volumes: {
      least: volumeMib,
      most:
        volumeMib + sum(volumes.flatMap((one) => Object.values(one.snapshots).map(estimateDisk))),
    },
    uploads: { least: 0, most: own(model.uploads).length },
  };
}

export const estimateTotal = (model: Model, project: string, bound: "least" | "most"): number =>
  sum(Object.values(estimateUse(model, project)).map((part) => part[bound]));

/** Reports whether another object has the layers in which that file was written. */
export const isShared = (model: Model, holder: Holder, name: string): boolean =>
  listHolders(model).some(
    (other) => other !== holder && other.largeFiles?.some((file) => file.name === name),
  );

export const needs = {
  boot: ({ node, memoryMib }: Sandbox): Need => ({ nodes: [node], mib: memoryMib + BOOT_MIB }),

  /** A boot, before which the sandbox's volume may have to come from another node. */
  start(sandbox: Sandbox, model: Model): Need {
    const volume = model.volumes[sandbox.volume ?? ""];
    return volume === undefined
      ? needs.boot(sandbox)
      : { nodes: NODES, mib: BASE_MIB + estimateVolume(volume) };
  },

  /** A pause or a sleep, and the copy of a durable sandbox. */
  save: (sandbox: Sandbox, model: Model): Need => ({
    nodes: sandbox.isDurable ? NODES : [sandbox.node],
    mib: estimateCheckpoint(sandbox, model.volumes[sandbox.volume ?? ""]),
    project: sandbox.project,
  }),

  /** A snapshot or a fork. */
  copy: (sandbox: Sandbox): Need => ({
    nodes: [sandbox.node],
    mib: estimateSaved(sandbox) + BOOT_MIB,
    isOptional: true,
    project: sandbox.project,
    isNew: true,
  }),

  /** A template with replicas on all nodes. Its files may be copied once on their way. */
  template: (project: string | undefined, from?: Sandbox | Source): Need => ({
    nodes: NODES,
    mib: BASE_MIB + (from === undefined ? SMALL_FILES_MIB : 2 * estimateSaved(from)),
    isOptional: true,
    project,
  }),

  /** A change of a volume, and its copies. */
  volume: (volume: Volume, change: Partial<Need> = {}): Need => ({
    nodes: volume.copies > 1 ? NODES : [volume.node],
    mib: estimateVolume(volume),
    ...change,
  }),

  /** Sending a guest, with what it runs on. */
  transfer: (guest: Sandbox | Source, nodes: readonly string[], volume?: Volume): Need => ({
    nodes,
    mib: BASE_MIB + estimateSaved(guest) + (volume ? estimateVolume(volume) : 0),
    isOptional: true,
  }),

  all: (all: readonly Need[]): Need => ({
    nodes: [...new Set(all.flatMap(({ nodes }) => nodes))],
    mib: sum(all.map(({ mib }) => mib)),
    isOptional: all.some(({ isOptional }) => isOptional),
    project: all.find(({ project }) => project)?.project,
  }),
};

/**
 * Lists the limits that may keep a request from its need.
 * @param besideMib what a simultaneous request needs
 */
export function listShortages(need: Need, model: Model, room: Room, besideMib = 0): Limit[] {
  const { reject, deleteOnly } = STORAGE_THRESHOLDS;
  // Nodes round their use to whole percents.
  const floorMib = (room.totalMib * (101 - (need.isOptional ? reject : deleteOnly))) / 100;
  const mib = need.mib + besideMib;
  const wantedMib = Math.max(floorMib, mib + BACKGROUND_MIB);
  const { project = "" } = need;
  const quotaMib = room.quotaMib[project] ?? Infinity;
  return [
    ...(need.nodes.some((node) => room.freeMib[node]! < wantedMib) ? ["disk" as const] : []),
    ...(estimateTotal(model, project, "most") + mib > quotaMib ? ["quota" as const] : []),
  ];
}

export const mustRefuse = (need: Need | undefined, model: Model, room: Room): boolean =>
  need?.isNew === true &&
  estimateTotal(model, need.project ?? "", "least") >
    (room.quotaMib[need.project ?? ""] ?? Infinity);

const CAUSES: Readonly<Record<Limit, RegExp>> = {
  disk: /disk_space_low|storage_not_writable|accepts no new data|needed on node/,
  quota: /max_disk_bytes/,
};
/** Some errors, such as those of jobs and copies, have the cause only in their message. */
const CODES = [
  "disk_space_low",
  "move_failed",
  "no_capacity",
  "not_durable",
  "quota_exceeded",
  "snapshot_failed",
  "snapshot_not_delivered",
  "storage_not_writable",
];

export const findLimit = (text: string): Limit | undefined =>
  (["quota", "disk"] as const).find((limit) => CAUSES[limit].test(text));

/** Returns why the model does not accept a refusal for space or quota, or else undefined. */
export function objectToRefusal(
  { code, message }: RequestError,
  need: Need | undefined,
  model: Model,
  room: Room,
  besideMib = 0,
): string | undefined {
  const limit = findLimit(message);
  if (limit === undefined || need === undefined) return "it needs no space";
  const { project = "" } = need;
  const subject = limit === "disk" ? `node (${NODES.join("|")})\\b` : `project ${project}\\b`;
  if (!CODES.includes(code) || !new RegExp(subject).test(message) || message.includes("ENOSPC"))
    return "the error does not say which node or project lacks the space";
  if (!listShortages(need, model, room, besideMib).includes(limit))
    return `${JSON.stringify(need)} fits into ${JSON.stringify(room)}`;
  const named = NODES.filter((node) => new RegExp(`node ${node}\\b`).test(message));
  const ofNamed = listShortages({ ...need, nodes: named }, model, room, besideMib);
  if (limit === "disk" && !ofNamed.includes(limit))
    return "the error names only nodes that have the space";
  const readMib = (field: string) =>
    Number(new RegExp(`"${field}":(\\d+)`).exec(message)?.[1]) / MIB;
  // A comparison with a field that the error lacks is false.
  if (readMib("needed") > need.mib || readMib("requested") > need.mib)
    return `it needs at most ${need.mib} MiB`;
  const mostMib = estimateTotal(model, project, "most") + need.mib + besideMib;
  if (readMib("used") > mostMib) return `the project has at most ${mostMib} MiB`;
  if (readMib("used") + readMib("requested") <= room.quotaMib[project]!)
    return "it fits into the quota by the error's own numbers";
  return undefined;
}
