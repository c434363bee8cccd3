/**
 * What runtime drivers can do, as data. Each node publishes its driver's capabilities in its fact.
 */
import { AppError } from "../../base/errors.ts";
import type { NodeFact } from "../../node/node-fact.ts";

/** Each capability, with the words that complete "the driver cannot …". */
const ACTIONS = {
  runsGuests: "run guests",
  /** `snapshotSandbox` */
  snapshot: "take snapshots of running sandboxes",
  rollback: "roll sandboxes back",
  /** `pause` and `resume` */
  pause: "pause sandboxes",
  /** `sleep` */
  sleep: "put idle sandboxes to sleep",
  /** `restart` and `stoppedFiles` */
  restart: "start or read stopped sandboxes",
  /** `restart` and `exitStatus`, which restart policies need */
  restartPolicy: "restart sandboxes by a policy",
  /** `GuestSpec.skipsDiskSync` */
  diskSync: "choose whether a sandbox's disk is synced",
  /** `restore` with `from` */
  bootSnapshot: "boot a sandbox from the disk of a snapshot",
  fork: "fork sandboxes",
  /** `snapshotSandbox`, `flattenSnapshot` and `exportSnapshot` */
  commit: "commit sandboxes",
  /** `guest`, `snapshotSandbox`, and `flattenSnapshot` with `keep` */
  buildSteps: "run build steps that change files",
  /** `exportSnapshot` and `importSnapshot` */
  transfer: "transfer snapshots between hosts",
  /** `moves`, and `beforeRun` of `resume` */
  move: "move sandboxes between hosts",
  copySnapshot: "share a snapshot between templates",
  /** A `rootfsPath` that `ChunkStore.prepare` has returned */
  onDemand: "start images before they are downloaded",
  /** `makeSnapshot` with `usesBase` */
  baseSnapshot: "start images without booting them",
  /** `restore` with `sizing`, and `resize` */
  resize: "choose the size of a sandbox",
  volumes: "attach volumes to sandboxes",
  /** `GuestSpec.isolated` */
  isolation: "cut guests off from the network",
  /** `GuestSpec.network` and `setNetwork` */
  networkRules: "enforce network rules",
  /** The rates of `GuestSpec.limits`, and `limitDisks` */
  rateLimits: "limit the rates of disk and network",
  /** `guest`, which may still be refused for a guest without the agent */
  guestAccess: "access processes and files in sandboxes",
  commandLog: "read the logs of sandboxes",
} as const;

export type DriverCapability = keyof typeof ACTIONS;
export type DriverCapabilities = Readonly<Record<DriverCapability, boolean>>;

export const DRIVER_CAPABILITIES = Object.keys(ACTIONS) as readonly DriverCapability[];

/** Completes "the driver cannot …". */
export const capabilityAction = (capability: DriverCapability): string => ACTIONS[capability];

/** Enables the given capabilities, and no others. */
export const toCapabilities = (enabled: readonly DriverCapability[]): DriverCapabilities =>
  Object.fromEntries(
    DRIVER_CAPABILITIES.map((name) => [name, enabled.includes(name)]),
  ) as DriverCapabilities;

const wireName = (name: DriverCapability): string =>
  name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

/** Lists the enabled capabilities as a node's fact has them: `runs_guests`, `pause`, … */
export const formatCapabilities = (capabilities: DriverCapabilities): string[] =>
  DRIVER_CAPABILITIES.filter((name) => capabilities[name]).map(wireName);

type Node = Pick<NodeFact, "driver" | "driver_capabilities">;

/**
 * Reads the capabilities from a node's fact. Without a list they all count as present, because the
 * node itself refuses what its driver cannot do.
 */
export function nodeCapabilities({ driver_capabilities: names }: Node): DriverCapabilities {
  if (names === undefined) return toCapabilities(DRIVER_CAPABILITIES);
  return toCapabilities(DRIVER_CAPABILITIES.filter((name) => names.includes(wireName(name))));
}

/** @param driver its name, and the node if that may be another one */
export const unsupportedError = (driver: string, capability: DriverCapability): AppError =>
  new AppError("driver_unsupported", `the driver ${driver} cannot ${ACTIONS[capability]}`);

/** @throws AppError driver_unsupported */
export function assertCapability(
  driver: { readonly name: string; readonly capabilities: DriverCapabilities },
  capability: DriverCapability,
): void {
  if (!driver.capabilities[capability]) throw unsupportedError(driver.name, capability);
}

/**
 * Passes for a node whose fact has not arrived: that node checks for itself.
 * @throws AppError driver_unsupported
 */
export function assertNodeCapability(
  node: (Node & Pick<NodeFact, "node_id">) | undefined,
  capability: DriverCapability,
): void {
  if (node === undefined || nodeCapabilities(node)[capability]) return;
  throw unsupportedError(`${node.driver} of node ${node.node_id}`, capability);
}

/** @throws AppError driver_unsupported when there are nodes, and none has the capability */
export function assertClusterCapability(
  nodes: readonly Node[],
  capability: DriverCapability,
): void {
  if (nodes.length === 0 || nodes.some((node) => nodeCapabilities(node)[capability])) return;
  const drivers = [...new Set(nodes.map(({ driver }) => driver))].sort().join(", ");
  const what = `no node has a driver that can ${ACTIONS[capability]} (drivers: ${drivers})`;
  throw new AppError("driver_unsupported", what);
}
