/** What must exist in the cluster, and what it must contain. The model is plain data. */
import type { ProjectPolicy } from "../../src/domain/index.ts";

export const NODES = ["a", "b", "c"] as const;
export const PROJECTS = ["acme", "zeta"] as const;
/** The caller without a project, and the owner of objects without a project. */
export const OPERATOR = "";
export const OWNERS = [OPERATOR, ...PROJECTS] as const;

/** The checksums that a file may have. There are several only until the file is read again. */
export type Checksums = string[];
/** The MD5 sum of no bytes, which also stands for a missing file. */
export const EMPTY = "d41d8cd98f00b204e9800998ecf8427e";

/** A sandbox with this `sleepAfterS` falls asleep during a sequence. */
export const SHORT_SLEEP_S = 2;

/**
 * Sandboxes have this volume in `mounts`, and all others in `volumes`. It is the operator's,
 * because the temporary guests that serve a volume would count in a project's quota.
 */
export const SHARED_VOLUME = "shared";

export interface Owned {
  /** Names the object in every run of a sequence, whereas ids differ between runs. */
  key: string;
  id: string;
  project: string;
}

export interface Container {
  readonly hasInit: boolean;
  readonly memoryBytes: number;
  readonly logBytes: number;
}

export interface LargeFile {
  readonly name: string;
  /** What the guest has synced. A stopped writer may have written more. */
  readonly mib: number;
  readonly unconfirmedMib?: number;
  /** A deleted file may still take space. A file is unknown until its folder is read again. */
  readonly state: "present" | "deleted" | "unknown";
}

/** A disk or a volume, or a snapshot of one. */
export interface Holder {
  largeFiles?: readonly LargeFile[];
}

export interface GuestState extends Holder {
  /** After a start from a snapshot without memory, the container may not run. */
  container?: Container | "unknown";
  memory: Checksums;
  disk: Checksums;
  memoryMib: number;
  /** It has `disk_sync: false`, or may have inherited that. */
  skipsSync?: boolean;
}

/** A start takes each of these from its request, else from its template, else from its project. */
export interface StartDefaults {
  isDurable?: boolean;
  sleepAfterS?: number;
}

export interface Sandbox extends Owned, GuestState, StartDefaults {
  name?: string;
  node: string;
  status: "RUNNING" | "PAUSED" | "STOPPED";
  /** The key of the template or snapshot of the sandbox's start, or of its latest rollback. */
  source: string;
  volume?: string;
  /** Another sandbox had the volume's disk at this sandbox's last start. */
  isServed?: boolean;
  timeout: "none" | "fixed" | "idle";
  pausesAtTimeout: boolean;
  /** It has the restart policy `unless-stopped`. */
  restarts: boolean;
  maxMemoryMib: number;
  /** Its own requests have denied these. It may also have the denials of its source. */
  deniedNetworks?: string[];
  /** It has an HTTP rule that names the secret of its project, and perhaps a denial before that. */
  usesSecret?: "allowed" | "denied";
  /** Its latest pause has saved no memory. */
  isWithoutMemory?: boolean;
  /** The size of the deleted files whose space has come back. Its checkpoint may have them. */
  freedMib?: number;
  /** In the private network of its project. */
  address?: string;
}

/** A template or a snapshot. */
export interface Source extends Owned, GuestState, StartDefaults {
  kind: "template" | "snapshot";
  /** The template's own tag. */
  name?: string;
  label?: string;
  isShared: boolean;
  isProtected: boolean;
  isOnDemand: boolean;
  /** The key of the sandbox from which the snapshot or the commit was made. */
  origin?: string;
  /** These nodes must have a replica, and at least `copies` nodes in all. */
  nodes: string[];
  copies: number;
  /** The template of `run IMAGE` has the default size, and each start asks for `memoryMib`. */
  needsSize?: boolean;
  hasExternalRef?: boolean;
  /** A new sandbox of this snapshot runs the main command only if it boots. */
  isWithoutMemory?: boolean;
}

/** The key and the id are the name with its project. */
export interface Volume extends Owned, Holder {
  name: string;
  node: string;
  bytes: number;
  copies: number;
  content: Checksums;
  snapshots: Record<string, Holder & { content: Checksums; bytes: number }>;
}

export interface Tag extends Owned {
  name: string;
  /** Ids of templates; the last is the current target. */
  history: string[];
  /** The history without repetitions, and without the templates that rollbacks have withdrawn. */
  standing: string[];
}

export interface Upload extends Owned {
  content: string;
}

export interface Webhook extends Owned {
  isE2b: boolean;
}

export interface Project extends StartDefaults {
  maxSandboxes?: number;
  maxMemoryMib?: number;
  policy?: ProjectPolicy | undefined;
}

export interface Objects {
  sandboxes: Sandbox;
  sources: Source;
  volumes: Volume;
  tags: Tag;
  uploads: Upload;
  webhooks: Webhook;
}

export type Tables = { [Table in keyof Objects]: Record<string, Objects[Table]> };

export interface Model extends Tables {
  projects: Record<string, Project>;
  /** The owners that have a private network. All use one name, and so the same addresses. */
  networks: string[];
  /** Each owner's secret. All use one name. */
  secrets: Record<string, { value: string; hasDenial?: boolean }>;
  /** What the latest backup has. */
  backup?: Pick<Model, "sources" | "tags" | "webhooks" | "networks" | "secrets">;
}

export const createModel = (): Model => ({
  sandboxes: {},
  sources: {},
  volumes: {},
  tags: {},
  uploads: {},
  webhooks: {},
  networks: [],
  secrets: {},
  projects: Object.fromEntries(PROJECTS.map((name) => [name, {}])),
});

export const qualify = (project: string, name: string): string =>
  project === OPERATOR ? name : `${project}/${name}`;

export function remove(table: Record<string, unknown>, key: string): void {
  Reflect.deleteProperty(table, key);
}

export const copyGuestState = (guest: GuestState): GuestState => ({
  container: guest.container,
  memory: [...guest.memory],
  disk: [...guest.disk],
  memoryMib: guest.memoryMib,
  largeFiles: guest.largeFiles,
  skipsSync: guest.skipsSync,
});

export const listHolders = ({ sandboxes, sources, volumes }: Model): Holder[] => [
  ...Object.values(sandboxes),
  ...Object.values(sources),
  ...Object.values(volumes).flatMap((volume) => [volume, ...Object.values(volume.snapshots)]),
];

export const isVisible = (caller: string, object: Owned & { isShared?: boolean }): boolean =>
  caller === OPERATOR || caller === object.project || object.isShared === true;

export const isRunning = ({ status }: Sandbox): boolean => status === "RUNNING";

export const fallsAsleep = (sandbox: Sandbox): boolean =>
  isRunning(sandbox) && sandbox.sleepAfterS === SHORT_SLEEP_S;

export const listRunning = (model: Model, project: string): Sandbox[] =>
  Object.values(model.sandboxes).filter((one) => one.project === project && isRunning(one));

export const sumMemoryMib = (sandboxes: readonly Sandbox[]): number =>
  sandboxes.reduce((sum, { memoryMib }) => sum + memoryMib, 0);

/** Reports whether the project's quota refuses that much more memory and that many sandboxes. */
export function exceedsQuota(model: Model, project: string, memoryMib: number, count = 1): boolean {
  const { maxSandboxes = Infinity, maxMemoryMib = Infinity } = model.projects[project] ?? {};
  const running = listRunning(model, project);
  if (count > 0 && running.length + count > maxSandboxes) return true;
  return memoryMib > 0 && sumMemoryMib(running) + memoryMib > maxMemoryMib;
}

export const isSharing = ({ volume }: Sandbox): boolean => volume === SHARED_VOLUME;

export const listNeeding = (model: Model, volume: string): Sandbox[] =>
  Object.values(model.sandboxes).filter((one) => one.volume === volume);

/** A stopped sandbox does not use its volume. */
export const listUsing = (model: Model, volume: string): Sandbox[] =>
  listNeeding(model, volume).filter(({ status }) => status !== "STOPPED");

/** Finds the sandbox that has the volume's disk. */
export const findVolumeUser = (model: Model, volume: string): Sandbox | undefined =>
  listUsing(model, volume).find(({ isServed }) => isServed !== true);

/** Access to a served volume waits for as long as the sandbox with its disk is paused. */
export const reachesVolume = (model: Model, { volume }: Pick<Sandbox, "volume">): boolean =>
  volume !== undefined && findVolumeUser(model, volume)?.status !== "PAUSED";

/** A sandbox that starts gets its volume's disk from any node, unless another sandbox has it. */
export function mountVolume(model: Model, sandbox: Sandbox): void {
  const volume = model.volumes[sandbox.volume ?? ""];
  if (volume === undefined) return;
  sandbox.isServed = listUsing(model, volume.key).some((one) => one !== sandbox && !one.isServed);
  if (!sandbox.isServed) volume.node = sandbox.node;
}

export const isSourceInUse = (model: Model, { key, hasExternalRef }: Source): boolean =>
  hasExternalRef === true || Object.values(model.sandboxes).some((one) => one.source === key);

export const findSourceById = (model: Model, id: string | undefined): Source | undefined =>
  Object.values(model.sources).find((source) => source.id === id);

export function pointTag(model: Model, project: string, name: string, templateId: string): void {
  const key = qualify(project, name);
  const tag = (model.tags[key] ??= { key, id: key, project, name, history: [], standing: [] });
  if (tag.history.at(-1) !== templateId) tag.history.push(templateId);
  tag.standing = [...tag.standing.filter((id) => id !== templateId), templateId];
}

/** A tag stays for as long as any template of its history exists. */
export function removeSource(model: Model, key: string): void {
  remove(model.sources, key);
  for (const tag of Object.values(model.tags)) {
    if (!tag.history.some((id) => findSourceById(model, id))) remove(model.tags, tag.key);
  }
}

export function stopGuest(sandbox: Sandbox): void {
  sandbox.status = "STOPPED";
  sandbox.memory = [EMPTY];
}
