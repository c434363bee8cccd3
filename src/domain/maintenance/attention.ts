/** Problems that need an operator: each with its cause and the next step. */
import { CONTAINER_ADVICE } from "../base/host-support.ts";
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import type { ClusterView, Divergence, MemberView } from "../cluster/cluster.ts";
import type { TemplateCompatMatrix } from "./compat-matrix.ts";
import { lossAdvice, lossSummary } from "./loss-reports.ts";
import type { ResnapshotView } from "./resnapshot.ts";
import { adviseOnAccelerator } from "../node/accelerator-report.ts";
import { waitsForKvm } from "../node/accelerator.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { Attention } from "../records/responses.ts";
import { describeConsumers, consumersText } from "../node/disk-consumers.ts";
import { largestObjectsText, largestProjectsText } from "../node/disk-users.ts";
import { storageState } from "../node/storage-state.ts";

type CompatSummary = TemplateCompatMatrix["summary"];
const plural = (number: number, singular: string): string =>
  `${number} ${singular}${number === 1 ? "" : "s"}`;

/**
 * Reports templates and snapshots with stale replicas, from the summary of the compat matrix. Only
 * templates can be rebuilt: a snapshot has the memory of one moment.
 */
export function compatAttention(
  { stale_templates: templates, stale_snapshots: snapshots = 0, ...rest }: CompatSummary,
  { state }: Pick<ResnapshotView, "state">,
): readonly Attention[] {
  const about = { kind: "compat", since: "" } as const;
  // The summary counts the nodes of both together.
  const isMixed = templates > 0 && snapshots > 0;
  const on = isMixed ? "" : ` on ${plural(rest.affected_nodes, "node")}`;
  const stale = (number: number, singular: string) =>
    `${plural(number, singular)} ${number === 1 ? "is" : "are"} stale`;
  const found: Attention[] = [];
  if (templates > 0) {
    found.push({
      ...about,
      subject: stale(templates, "template"),
      ...((state === "running" || state === "waiting") && { isPassing: true }),
      why:
        `the memory of their stale replicas${on} cannot run: they were made with other versions ` +
        "than the nodes have now",
      next:
        state === "running" || state === "waiting"
          ? "they are being rebuilt, one at a time"
          : "rebuild them: `templatecenter tpl redo`, or set `resnapshot_interval`",
    });
  }
  if (snapshots > 0) {
    found.push({
      ...about,
      subject: stale(snapshots, "snapshot"),
      why: `their memory cannot run${on}: they were taken with other versions`,
      next:
        "start them from their disks: `templatecenter sandbox run --boot`, or delete them: " +
        "`templatecenter snapshot delete`; the compat page names them",
    });
  }
  return found;
}

/**
 * Reports a failed rebuild: it stops all rebuilding of stale replicas until somebody resumes it.
 * @param name the template's name, blank if it has none
 */
export function resnapshotAttention({ failure }: ResnapshotView, name = ""): readonly Attention[] {
  if (failure === undefined) return [];
  const { template_id: id, node_id, job_id, error } = failure;
  const log = job_id === undefined ? "" : ` (\`templatecenter job log ${job_id}\`)`;
  return [
    {
      subject: `${name || id} on ${node_id}`,
      kind: "compat",
      since: failure.failed_at,
      why: `rebuilding stale replicas stopped when this one failed: ${error}`,
      next: `fix the cause${log}, then run \`templatecenter compat resnapshot --resume\``,
    },
  ];
}

/** Reports problems between members, such as clocks that differ. */
export const warningAttention = ({ warnings }: ClusterView): readonly Attention[] =>
  warnings.map((warning) => ({
    subject: warning.node_id,
    kind: "cluster",
    since: warning.since,
    why: warning.detail,
    next: warning.advice,
  }));

/** A node that joins a large catalog may differ from the others for this long. */
const MAX_SYNC_MS = 120_000;

export const WAITING_ADVICE =
  "start the nodes of `peers` with the same secret, and let them reach each other on the port of `p2p_listen`";

/** Reports a lost quorum, dead members, lost data and lasting divergence, or that the node waits. */
export function clusterAttention(view: ClusterView, now = Infinity): readonly Attention[] {
  if (view.waiting_for !== undefined) {
    const why = `it is in no cluster yet, and waits for ${view.waiting_for}`;
    return [{ subject: view.node_id, kind: "cluster", since: "", why, next: WAITING_ADVICE }];
  }
  if (!view.clustered) return [];
  const down = view.members.filter((member) => member.liveness === "dead");
  const dead = down.map((member): Attention => ({
    subject: member.node_id,
    kind: "cluster",
    since: member.liveness_since,
    why: "the member does not respond",
    next: deadAdvice(member, view),
  }));
  const differing = view.divergence.map((divergence): Attention => ({
    subject: divergence.node_id,
    kind: "cluster",
    since: divergence.since,
    ...(now - Date.parse(divergence.since) < MAX_SYNC_MS && { isPassing: true }),
    why: `its records differ from those of ${view.node_id} ${differingOn(divergence)}`,
    next:
      "the nodes keep synchronizing; if it lasts, `templatecenter cluster refused` on both names " +
      "what they cannot read of each other",
  }));
  const lost = (view.losses ?? []).map((report): Attention => ({
    subject: report.node_id,
    kind: "cluster",
    since: report.at,
    why: lossSummary(report),
    next: lossAdvice(report),
  }));
  return [...noQuorum(view), ...dead, ...lost, ...differing];
}

/** Advises on a dead member. It may be running, but listening at a new address. */
export function deadAdvice({ node_id, addresses }: MemberView, { quorum }: ClusterView): string {
  const addressList = addresses.join(", ") || "no address";
  const start =
    `start its daemon; this node tries ${addressList}; if its address has changed: ` +
    "`templatecenter cluster connect ADDRESS`";
  // Removing a member needs a quorum.
  if (!quorum.available) return start;
  return `${start}; if it is gone for good: \`templatecenter cluster remove ${node_id}\``;
}

/** Says how far two nodes differ. Before they have compared entries, the count is still 0. */
export const differingOn = ({ count }: Pick<Divergence, "count">): string =>
  count === 0 ? "in entries not compared yet" : `in ${count} ${count === 1 ? "entry" : "entries"}`;

function noQuorum({ quorum, members, cluster_id }: ClusterView): readonly Attention[] {
  if (quorum.available) return [];
  const missing = members.filter(
    ({ node_id }) => quorum.voters.includes(node_id) && !quorum.alive.includes(node_id),
  );
  const since = missing.map((member) => member.liveness_since).sort();
  return [
    {
      subject: "no quorum",
      kind: "cluster",
      // The majority was lost when the last of them went down.
      since: since.at(-1) ?? "",
      why: quorum.note || `a majority of the voters of ${cluster_id} is not up`,
      next:
        "bring voters back: nothing can be changed until then; if they are gone for good, " +
        "`templatecenter cluster leave --force` turns this node into a lone node that keeps its data",
    },
  ];
}

/** Advises on a driver that does not respond. */
export const driverAdvice = (driver: string): string =>
  driver === "qemu"
    ? "install what is missing, and the node recovers by itself; if this host is to run no more " +
      'guests, delete its sandboxes and set driver = "rootfs"'
    : "repair its executable, then check it with `templatecenter runtime check`";

/** @param detail why the node has no QEMU driver; only that node knows its distribution */
export const missingDriverAdvice = (detail: string): string =>
  detail.includes(CONTAINER_ADVICE)
    ? CONTAINER_ADVICE
    : "install QEMU, run `templatecenter guest install`, and start the daemon with --driver auto";

/** Reports a driver that does not respond, or a host without a driver unless that is configured. */
export function driverAttention(node: NodeFact, rootfsOnly: boolean): readonly Attention[] {
  const { node_id: subject, started_at, driver, driver_error, driver_detail } = node;
  const about = { subject, kind: "node" } as const;
  if (driver_error !== undefined) {
    if (waitsForKvm(node))
      return [{ ...about, since: "", why: driver_error, next: adviseOnAccelerator(node) ?? "" }];
    const why = `the ${driver} driver does not respond: ${driver_error}`;
    return [{ ...about, since: "", why, next: driverAdvice(driver) }];
  }
  if (nodeCapabilities(node).runsGuests || rootfsOnly) return [];
  const next = missingDriverAdvice(driver_detail);
  const why = `this host has no micro-VM driver: ${driver_detail}`;
  return [{ ...about, since: started_at, why, next }];
}

/** Sandboxes or volumes are worth deleting when they have this share of the used space. */
const NOTABLE_SHARE = 0.1;

/** A full disk needs less data on it; every other write error is for the host's operator. */
export function storageAdvice(storage: NodeFact["storage"]): string {
  const { write_error: writeError = "ENOSPC", held_by, total_bytes, free_bytes } = storage;
  if (writeError !== "ENOSPC" && writeError !== "EDQUOT") {
    return "the host's kernel log says why (`dmesg`): repair the file system and mount it writable";
  }
  const used = total_bytes - free_bytes;
  const limit = "`templatecenter project update --max-disk` limits a project's";
  const notable = describeConsumers(held_by).filter(({ bytes }) => bytes > NOTABLE_SHARE * used);
  const templates =
    "delete unused templates: `templatecenter gc --dry-run`, `templatecenter tpl delete`";
  const [largest] = storage.largest?.objects ?? [];
  if (largest !== undefined && largest.bytes > used / 2 && notable.length === 0) {
    const how = largest.kind === "uploads" ? " (`templatecenter upload list`)" : "";
    return `delete ${largestObjectsText(storage.largest, 1)}${how}; ${limit}`;
  }
  if (notable.length === 0) return `free space below the data directory, or ${templates}`;
  const lists = notable.map(({ plural, command }) => `${plural} (\`templatecenter ${command}\`)`);
  const isMost = notable.reduce((sum, { bytes }) => sum + bytes, 0) > used / 2;
  return `delete ${lists.join(" or ")}; ${limit}${isMost ? "" : `; or ${templates}`}`;
}

/** `templatecenter storage` names more of them. */
const NAMED_USERS = 3;

/** Describes a disk's problem or how full it is, with what users keep on it. */
export function storageDetail(storage: NodeFact["storage"]): string {
  const held = consumersText(storage.held_by);
  const objects = largestObjectsText(storage.largest, NAMED_USERS);
  const projects = largestProjectsText(storage.largest, NAMED_USERS);
  return [
    held === "" ? storageState(storage) : `${storageState(storage)}, with ${held}`,
    ...(objects === "" ? [] : [`largest: ${objects}`]),
    ...(projects === "" ? [] : [`by project: ${projects}`]),
  ].join("; ");
}

const REFUSES = {
  warn: "is filling up",
  reject: "refuses new snapshots, commits and imports",
  delete_only: "refuses all new data",
  unknown: "cannot be examined, and refuses new snapshots",
} as const;

/** Reports a disk that is nearly full, or cannot be written. */
export function storageAttention({ node_id, storage }: NodeFact): readonly Attention[] {
  const { mode, last_error } = storage;
  // Before the first check of the disk nothing is wrong yet.
  if (mode === "healthy" || (mode === "unknown" && last_error === "")) return [];
  return [
    {
      subject: node_id,
      kind: "node",
      since: "",
      why: `its disk ${REFUSES[mode]}: ${storageDetail(storage)}`,
      next: storageAdvice(storage),
    },
  ];
}
