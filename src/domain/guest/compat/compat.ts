/**
 * Compat compares what a replica was snapshotted with to what its node has now. A saved guest needs
 * a hypervisor that loads it and the processor's features, and talks to its original agent.
 */
import type { GuestSupport } from "../../node/guest-support.ts";
import { ARM_FEATURES, listMissingFeatures } from "./cpu-features.ts";
import {
  DEFAULT_GUEST_SUBNET,
  SUBNET_VERSION,
  withSubnetVersion,
} from "../network/guest-subnet.ts";
import { findMachineNeed } from "./machine-compat.ts";

export const COMPAT_STATUSES = ["OK", "STALE", "UNKNOWN", "MISSING"] as const;
/** Nodes make only STRICT replicas, as CubeSandbox does. docs/migrate/parity.md says why. */
export const COMPAT_POLICIES = ["STRICT", "GUEST_ONLY"] as const;
export type CompatStatus = (typeof COMPAT_STATUSES)[number];
export type CompatPolicy = (typeof COMPAT_POLICIES)[number];
/** Results of an evaluation. Only the matrix uses MISSING, for a node without a READY replica. */
export type Evaluated = Exclude<CompatStatus, "MISSING">;

/** The versions that compat compares. Blank means unknown. */
export interface ComponentVersions {
  readonly guest_image_version: string;
  readonly agent_version: string;
  readonly kernel_version: string;
  /** Other versions that memory snapshots depend on: QEMU version, machine type, CPU model. */
  readonly extra: Readonly<Record<string, string>>;
  /** Only in the versions of a host. */
  readonly guest_support?: GuestSupport;
}

/** The same versions as replicas and nodes publish them; blank or absent means unknown. */
export interface PublishedVersions {
  readonly guest_image_version?: string | undefined;
  readonly agent_version?: string | undefined;
  readonly kernel_version?: string | undefined;
  readonly versions_extra?: Readonly<Record<string, string>> | undefined;
  readonly guest_support?: GuestSupport | undefined;
}

/** One component whose version differs, or is known on one side only. */
export interface VersionDelta {
  /** `guest_image`, `agent`, `kernel`, or a name of `versions_extra`. */
  readonly component: string;
  readonly bound: string;
  readonly current: string;
  /** True when this difference alone makes the replica stale. */
  readonly is_stale: boolean;
}

/** Treats blank text and the word "unknown" in any case as no version. */
export function normalizeVersion(text: string | undefined): string {
  const version = (text ?? "").trim();
  return version.length === 7 && version.toLowerCase() === "unknown" ? "" : version;
}

/** A version of this project's own guests: number and digest. */
const OWN_VERSION = /^(\d+)\.\d+\.\d+\+[0-9a-f]{8,}$/;

/**
 * Reports whether a guest frozen with one version can be used by a host with the other. Hosts can
 * use this project's guests of the same major version, because a frozen guest contains its own
 * agent, and hosts know what each release of that can do.
 */
function fits(was: string, is: string): boolean {
  const major = OWN_VERSION.exec(was)?.[1];
  return was === is || (major !== undefined && major === OWN_VERSION.exec(is)?.[1]);
}

/** Returns the host's versions for the machine of a saved guest: each architecture has its own. */
function selectMachine(
  saved: PublishedVersions,
  host: PublishedVersions | undefined,
): PublishedVersions | undefined {
  const machine = saved.versions_extra?.["machine"];
  const other = host?.guest_support?.other_machines?.find(
    (other) => other.versions_extra["machine"] === machine,
  );
  return other === undefined ? host : { ...host, ...other };
}

const readNodeSubnet = (host: PublishedVersions | undefined): string | undefined =>
  host && (host.versions_extra?.[SUBNET_VERSION] ?? DEFAULT_GUEST_SUBNET);

/** Returns the words that complete "it needs …", if that version of the driver is an obstacle. */
export function findExtraNeed(
  name: string,
  bound: PublishedVersions,
  host: PublishedVersions | undefined,
): string | undefined {
  const { versions_extra: saved = {} } = bound;
  const current = selectMachine(bound, host);
  const was = normalizeVersion(saved[name]);
  const is = normalizeVersion(
    name === SUBNET_VERSION ? readNodeSubnet(host) : current?.versions_extra?.[name],
  );
  if (was === "" || is === "" || was === is) return undefined;
  return findMachineNeed({ name, was, is }, saved, current?.guest_support);
}

const NAMED = [
  ["guest_image", "guest_image_version"],
  ["agent", "agent_version"],
] as const;

/**
 * Compares bound with current versions. A difference wins over a missing version, and a missing one
 * over agreement. STRICT also compares the driver's other versions if both sides have them: older
 * replicas lack them and must keep working. The kernel is never compared, because a frozen guest
 * has its own in memory.
 */
export function evaluateCompat(
  bound: PublishedVersions,
  current: PublishedVersions | undefined,
  policy: CompatPolicy,
): Evaluated {
  let isUnknown = false;
  for (const [component, key] of NAMED) {
    if (component === "agent" && policy === "GUEST_ONLY") continue;
    const was = normalizeVersion(bound[key]);
    const is = normalizeVersion(current?.[key]);
    if (was === "" || is === "") isUnknown = true;
    else if (!fits(was, is)) return "STALE";
  }
  if (policy === "STRICT") {
    for (const name in bound.versions_extra) {
      if (findExtraNeed(name, bound, current) !== undefined) return "STALE";
    }
  }
  return isUnknown ? "UNKNOWN" : "OK";
}

export const isFeatureSet = (name: string): boolean =>
  name === "cpu_features" || name === "arm_features";

/** Names the features of a set that the other set lacks, because nobody can read a set's text. */
const listSurplus = (set: string, own: string, other: string): string =>
  (set === "arm_features" ? ARM_FEATURES.listMissing(own, other) : listMissingFeatures(own, other))
    .map((name) => `+${name}`)
    .join(" ") || "common";

/** Lists the differences between both sides, for an operator; empty when there are none. */
export function versionDeltas(
  bound: PublishedVersions,
  host: PublishedVersions | undefined,
  policy: CompatPolicy,
): VersionDelta[] {
  const current = selectMachine(bound, host);
  const isStrict = policy === "STRICT";
  const deltas: VersionDelta[] = [];
  const compare = (component: string, isCompared: boolean, left?: string, right?: string) => {
    const was = normalizeVersion(left);
    const is = normalizeVersion(right);
    if (was === is) return;
    const is_stale = isCompared && was !== "" && is !== "" && !fits(was, is);
    deltas.push({ component, bound: was, current: is, is_stale });
  };
  compare("guest_image", true, bound.guest_image_version, current?.guest_image_version);
  compare("agent", isStrict, bound.agent_version, current?.agent_version);
  compare("kernel", false, bound.kernel_version, current?.kernel_version);
  const was = bound.versions_extra ?? {};
  const is = current?.versions_extra ?? {};
  for (const name of Object.keys({ ...was, ...is }).sort()) {
    const isCompared = isStrict && findExtraNeed(name, bound, current) !== undefined;
    if (name === SUBNET_VERSION) {
      if (name in was) compare(name, isCompared, was[name], readNodeSubnet(host));
    } else if (!isFeatureSet(name) || !current?.guest_support)
      compare(name, isCompared, was[name], is[name]);
    else if (was[name] !== undefined && is[name] !== undefined) {
      const [left, right] = [was[name], is[name]];
      compare(name, isCompared, listSurplus(name, left, right), listSurplus(name, right, left));
    }
  }
  return deltas;
}

/** Reports whether the node published both versions that are always compared. */
export const hasVersions = (versions: PublishedVersions): boolean =>
  normalizeVersion(versions.guest_image_version) !== "" &&
  normalizeVersion(versions.agent_version) !== "";

interface Judged extends PublishedVersions {
  readonly status: string;
  readonly compat_status?: CompatStatus | undefined;
  readonly compat_policy?: CompatPolicy | undefined;
}
interface Judge extends PublishedVersions {
  readonly healthy: boolean;
}

const storedCompat = (replica: Judged): Evaluated =>
  replica.compat_status === "OK" || replica.compat_status === "STALE"
    ? replica.compat_status
    : "UNKNOWN";

/** Evaluates live if the node is known and healthy; otherwise uses the stored status. */
export function effectiveCompat(replica: Judged, node: Judge | undefined): Evaluated {
  if (node?.healthy !== true) return storedCompat(replica);
  return evaluateCompat(replica, node, replica.compat_policy ?? "STRICT");
}

/**
 * Computes the status that a scan records. For a node that is down the result is UNKNOWN, except
 * that a stale replica cannot have recovered. Such a node cannot write its own status, so readers
 * compute it. The same holds for a node that does not know its versions.
 */
export function scanCompat(replica: Judged, node: Judge | undefined): Evaluated {
  const wasStale = storedCompat(replica) === "STALE";
  if (node?.healthy !== true) return wasStale ? "STALE" : "UNKNOWN";
  const live = effectiveCompat(replica, node);
  return live === "UNKNOWN" && wasStale && !hasVersions(node) ? "STALE" : live;
}

/**
 * Gives the versions that a READY replica with unknown versions takes over from its node. Undefined
 * when it must not: a stale replica needs a redo, and an unknown version is no baseline.
 */
export function adoptedBaseline(
  replica: Judged,
  node: Judge,
):
  | (Required<Omit<PublishedVersions, "guest_support">> & { readonly compat_status: "OK" })
  | undefined {
  if (replica.status !== "READY" || !node.healthy || !hasVersions(node)) return undefined;
  if (storedCompat(replica) === "STALE" || effectiveCompat(replica, node) !== "UNKNOWN") {
    return undefined;
  }
  return {
    guest_image_version: normalizeVersion(node.guest_image_version),
    agent_version: normalizeVersion(node.agent_version),
    kernel_version: normalizeVersion(node.kernel_version),
    // The range is known from the replica's boot.
    versions_extra: withSubnetVersion(
      selectMachine(replica, node)?.versions_extra ?? {},
      replica.versions_extra?.[SUBNET_VERSION],
    ),
    compat_status: "OK",
  };
}

const BOUND = [
  "guest_image_version",
  "agent_version",
  "kernel_version",
  "versions_extra",
  "compat_status",
  "compat_policy",
  "compat_checked_unix",
] as const;

/**
 * Gives the replica to store. A replica without versions, such as a failed delivery that is written
 * later, does not erase the known ones.
 */
export function keepBound<T extends Judged>(stored: T | undefined, incoming: T): T {
  const saysVersions = [
    incoming.guest_image_version,
    incoming.agent_version,
    incoming.kernel_version,
  ].some((version) => normalizeVersion(version) !== "");
  const saysStatus = (incoming.compat_status ?? "UNKNOWN") !== "UNKNOWN";
  if (stored === undefined || saysVersions || saysStatus) return incoming;
  const before = stored as Readonly<Record<string, unknown>>;
  const kept = BOUND.flatMap((key) => (before[key] === undefined ? [] : [[key, before[key]]]));
  return { ...incoming, ...(Object.fromEntries(kept) as Partial<T>) };
}
