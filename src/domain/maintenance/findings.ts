/** The checks of `doctor` that concern a running daemon and its cluster. */
import type { AppError } from "../base/errors.ts";
import { shellWord } from "../base/text.ts";
import type { ClusterView } from "../cluster/cluster.ts";
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import { describeRegistryWait } from "../image/registry-wait.ts";
import { adviseOnAccelerator } from "../node/accelerator-report.ts";
import { waitsForKvm } from "../node/accelerator.ts";
import type { NodeFact } from "../node/node-fact.ts";
import { chunkStoreText, imagePacksText } from "../node/storage-text.ts";
import type { ChunkStoreStatus, ImagePacks, StorageList } from "../node/storage-status.ts";
import type { JobInfo } from "../records/job-schema.ts";
import { isActiveJob } from "../records/job.ts";
import type { SandboxInfo } from "../sandbox/sandbox.ts";
import type { SnapshotInfo } from "../sandbox/snapshot.ts";
import {
  deadAdvice,
  differingOn,
  driverAdvice,
  missingDriverAdvice,
  storageAdvice,
  storageDetail,
  WAITING_ADVICE,
} from "./attention.ts";
import type { GcReport } from "./collection.ts";
import type { Finding } from "./finding.ts";
import { isolationFindings } from "./isolation-findings.ts";
import { lossAdvice, lossSummary } from "./loss-reports.ts";

/** A job without a change for this long is reported. */
const STUCK_MS = 10 * 60_000;

/** Reports an error of the daemon, or of the connection to the daemon. */
export function daemonFailure({ message, meta: { hint } }: AppError): Finding {
  const fix = typeof hint === "string" ? { fix: hint } : {};
  return { check: "daemon", result: "fail", detail: message, ...fix };
}

export function hostFindings(node: NodeFact, { items }: StorageList): Finding[] {
  const storage = items.find(({ node_id }) => node_id === node.node_id) ?? node.storage;
  const { mode } = storage;
  const disk = mode === "healthy" ? "ok" : mode === "warn" || mode === "unknown" ? "warn" : "fail";
  return [
    { check: "daemon", result: "ok", detail: `${node.node_id}, version ${node.version}` },
    driverFinding(node),
    ...isolationFindings(node.isolation),
    {
      check: "disk",
      result: disk,
      detail: `${mode}: ${storageDetail(storage)}`,
      ...(disk === "ok" || mode === "unknown" ? {} : { fix: storageAdvice(storage) }),
    },
    ...(storage.chunk_store === undefined ? [] : [chunkStoreFinding(storage.chunk_store)]),
    ...(storage.image_packs === undefined ? [] : [imagePacksFinding(storage.image_packs)]),
  ];
}

function imagePacksFinding(packs: ImagePacks): Finding {
  const finding = { check: "image packs", detail: imagePacksText(packs) };
  if (packs.problem === undefined) return { ...finding, result: "ok" };
  const fix =
    "deleted images free no space meanwhile: repair the disk, or delete the template of a damaged " +
    "image that no other node holds; the node tries again by itself";
  return { ...finding, result: "warn", fix };
}

function chunkStoreFinding(status: ChunkStoreStatus): Finding {
  const finding = { check: "chunk store", detail: chunkStoreText(status) };
  if (status.waiting_guests === 0 && status.problem === undefined)
    return { ...finding, result: "ok" };
  const fix =
    "bring back a node that holds the image, or repair the cause; the guests then continue";
  return { ...finding, result: "warn", fix };
}

const DAY_MS = 24 * 3_600_000;
/** Time in which an operator can renew a certificate without haste. */
const RENEWAL_MS = 14 * DAY_MS;

/** Reports nodes whose certificate for HTTPS has expired, or expires soon. */
export function certificateFindings(
  nodes: readonly Pick<NodeFact, "node_id" | "certificate_ends_at">[],
  now: number,
): Finding[] {
  return nodes.flatMap(({ node_id: node, certificate_ends_at: end }): Finding[] => {
    if (end === undefined) return [];
    const left = Date.parse(end) - now;
    const check = "certificate";
    if (left > RENEWAL_MS) return [{ check, result: "ok", detail: `${node}: valid until ${end}` }];
    const days = `ends in ${Math.floor(left / DAY_MS)} days, at ${end}`;
    return [
      {
        check,
        result: left > 0 ? "warn" : "fail",
        detail: `${node}: ${left > 0 ? days : `ended at ${end}, so clients refuse it`}`,
        fix: "replace the files of tls_cert_file and tls_key_file; no restart is needed",
      },
    ];
  });
}

/** Largest acceptable offset between a sandbox's clock and its host's. */
const CLOCK_MS = 500;

export function clockFinding(sandboxes: readonly SandboxInfo[]): Finding {
  const known = sandboxes.flatMap(({ sandbox_id: id, clock_offset_ms: offset }) =>
    offset === undefined ? [] : [{ id, offset }],
  );
  const worst = known.sort((a, b) => Math.abs(b.offset) - Math.abs(a.offset))[0];
  const check = "clocks";
  if (worst === undefined) return { check, result: "ok", detail: "no sandbox has been measured" };
  const detail = `sandboxes are within ${Math.abs(worst.offset)} ms of this host`;
  if (Math.abs(worst.offset) <= CLOCK_MS) return { check, result: "ok", detail };
  const fix = `it was corrected; if it returns, make the template of ${worst.id} again: tpl redo`;
  return { check, result: "warn", detail, fix };
}

/** Versions of QEMU with which all operations are tested. */
const TESTED_QEMU = { first: 7.2, last: 11 } as const;

function qemuFinding(found: Finding, node: NodeFact): Finding {
  const version = node.versions_extra["qemu_version"] ?? "";
  const { first, last } = TESTED_QEMU;
  const series = Number.parseFloat(version);
  const fixes = [adviseOnAccelerator(node) ?? []].flat();
  if (series < first || series >= last + 1)
    fixes.push(`QEMU ${version} is untested: use one from ${first} to ${last}`);
  return fixes.length === 0 ? found : { ...found, result: "warn", fix: fixes.join("; ") };
}

export function driverFinding(node: NodeFact): Finding {
  const { driver, driver_detail, driver_error } = node;
  if (driver_error !== undefined) {
    return {
      check: "driver",
      result: "fail",
      detail: `${driver}: ${driver_error}`,
      fix: waitsForKvm(node) ? adviseOnAccelerator(node) : driverAdvice(driver),
    };
  }
  const found = { check: "driver", detail: `${driver}: ${driver_detail}` };
  if (driver === "qemu") return qemuFinding({ ...found, result: "ok" }, node);
  // No package helps a host of another architecture or page size, which still builds and delivers.
  const isUnfit = driver_detail.includes("sandboxes need a");
  if (nodeCapabilities(node).runsGuests || isUnfit)
    return { ...found, result: isUnfit ? "warn" : "ok" };
  const fix = `to run sandboxes here, ${missingDriverAdvice(driver_detail)}`;
  return { ...found, result: "warn", fix };
}

/** The problems of a cluster that need an operator. */
export function clusterFindings(view: ClusterView): Finding[] {
  if (view.waiting_for !== undefined) {
    const detail = `this node is in no cluster yet, and waits for ${view.waiting_for}`;
    return [{ check: "cluster", result: "fail", detail, fix: WAITING_ADVICE }];
  }
  if (!view.clustered) {
    return [{ check: "cluster", result: "ok", detail: "this node is not in a cluster" }];
  }
  const findings = [quorumFinding(view), ...memberFindings(view), ...drainFindings(view)];
  for (const divergence of view.divergence) {
    findings.push({
      check: "agreement",
      result: "warn",
      detail: `${divergence.node_id} and ${view.node_id} disagree ${differingOn(divergence)} since ${divergence.since}`,
      fix: "the nodes keep comparing; `templatecenter cluster status` names the records",
    });
  }
  for (const { code, node_id, detail, advice, since } of view.warnings) {
    const text = `${node_id}: ${detail} (${code}, since ${since})`;
    findings.push({ check: "peers", result: "fail", detail: text, fix: advice });
  }
  for (const report of view.losses ?? []) {
    const detail = `${report.at}: ${lossSummary(report)}; \`templatecenter cluster status\` has the names`;
    findings.push({ check: "lost data", result: "warn", detail, fix: lossAdvice(report) });
  }
  const warming = view.members.filter((member) => member.liveness === "alive" && !member.warm);
  for (const { node_id, coverage_pct } of warming) {
    const detail = `${node_id} has ${coverage_pct} % of its replicas so far`;
    findings.push({ check: "coverage", result: "warn", detail });
  }
  return findings;
}

function quorumFinding({ quorum }: ClusterView): Finding {
  const { available, note, voters, alive } = quorum;
  const found = { check: "quorum", detail: note || `voters ${voters.join(", ")}` };
  if (available) {
    const fix =
      voters.length === 2 ? { fix: "add a third node: `templatecenter cluster token`" } : {};
    return { ...found, result: note === "" ? "ok" : "warn", ...fix };
  }
  const missing = voters.filter((node) => !alive.includes(node));
  // This node was removed from its cluster: the note says what to do.
  if (missing.length === 0) return { ...found, result: "fail" };
  const fix =
    `start ${missing.join(" and ")}; if they are gone for good, ` +
    "`templatecenter cluster leave --force` lets one node continue alone with all its data; the " +
    "others then join it again";
  return { ...found, result: "fail", fix };
}

function memberFindings(view: ClusterView): Finding[] {
  const { members } = view;
  const down = members.filter((member) => member.liveness !== "alive");
  if (down.length === 0) {
    return [{ check: "members", result: "ok", detail: `${members.length} alive` }];
  }
  return down.map((member) => {
    const { node_id, liveness, liveness_since } = member;
    const found = { check: "members", detail: `${node_id} is ${liveness} since ${liveness_since}` };
    return liveness === "dead"
      ? { ...found, result: "fail", fix: deadAdvice(member, view) }
      : { ...found, result: "warn" };
  });
}

/** Drains are easily forgotten, and when all nodes are drained no template can be made. */
function drainFindings({ members }: ClusterView): Finding[] {
  const drained = members.filter((member) => member.drained).map(({ node_id }) => node_id);
  if (drained.length === 0) return [];
  const living = members.filter((member) => member.liveness !== "dead");
  const all = living.length > 0 && living.every((member) => member.drained);
  return [
    {
      check: "drained",
      result: all ? "fail" : "warn",
      detail: `${drained.join(", ")}${all ? ": no node is left that can make a template" : ""}`,
      fix: `end it: \`templatecenter cluster undrain ${drained[0] ?? ""}\``,
    },
  ];
}

export function jobFinding(items: readonly JobInfo[], now: number): Finding {
  const limited = items.flatMap(({ registry_wait }) => registry_wait ?? []);
  const withoutSpace = items.filter(({ waiting_for }) => waiting_for === "disk_space");
  const isOld = (job: JobInfo) => now - Date.parse(job.updated_at) > STUCK_MS;
  // A queued job is stuck only if the jobs before it are.
  const hasQueueMoved = items.some((job) => job.status !== "PENDING" && !isOld(job));
  const stuck = items
    .filter((job) => isActiveJob(job) && isOld(job) && job.registry_wait === undefined)
    .filter((job) => job.waiting_for !== "disk_space" && job.waiting_for !== "conversion")
    .filter((job) => (job.status !== "PENDING" && job.waiting_for !== "slot") || !hasQueueMoved);
  const [first] = stuck;
  if (first === undefined && withoutSpace[0] !== undefined) {
    const detail = `${withoutSpace.length} ${withoutSpace[0].note}`;
    const fix = "they continue by themselves; `templatecenter storage` names the largest users";
    return { check: "jobs", result: "warn", detail, fix };
  }
  if (first === undefined && limited[0] !== undefined) {
    const detail = `${limited.length} ${describeRegistryWait(limited[0])}`;
    const fix = "they continue by themselves; a login or a mirror may raise the limit";
    return { check: "jobs", result: "warn", detail, fix };
  }
  if (first === undefined) {
    const detail = `${items.filter(isActiveJob).length} active, all making progress`;
    return { check: "jobs", result: "ok", detail };
  }
  return {
    check: "jobs",
    result: "warn",
    detail: `no progress for a long time: ${stuck.map((job) => job.job_id).join(", ")}`,
    fix: `see why: \`templatecenter job log ${first.job_id}\`, or end it: \`templatecenter job cancel ${first.job_id}\``,
  };
}

/** Reports snapshots of sandboxes that exist but cannot start where they are. */
export function keptFinding(failed: readonly Pick<SnapshotInfo, "replicas">[]): Finding {
  const kept = failed.flatMap(({ replicas }) => replicas.filter((replica) => replica.kept));
  const check = "snapshots";
  if (kept.length === 0) return { check, result: "ok", detail: "all can start" };
  return {
    check,
    result: "fail",
    detail: kept.map((replica) => replica.error_message ?? "").join("; "),
    fix: "restore what they need, such as a disk or a driver; they are checked every 30 s",
  };
}

/** Nodes that do not respond are reported by another check. */
export function gcFindings(plan: GcReport): Finding[] {
  return [collectionFinding(plan), orphansFinding(plan), ...unusableFindings(plan)];
}

/** Disks fill up while a node cannot tell which files are unused. */
export function collectionFinding({
  in_touch: isInTouch,
  held_back: why = "this node has not yet agreed with the others",
}: Pick<GcReport, "in_touch" | "held_back">): Finding {
  const check = "collection";
  if (isInTouch) return { check, result: "ok", detail: "unused data is deleted" };
  const fix =
    "it resumes when the members agree; if they run different releases, finish the upgrade";
  return { check, result: "warn", detail: `nothing is deleted here: ${why}`, fix };
}

/** Data that a node keeps but cannot use now. Nothing is lost, but an operator has to act. */
export const unusableFindings = ({ unusable = [] }: Pick<GcReport, "unusable">): Finding[] =>
  unusable.map(({ node_id, what, name, reason, advice }) => ({
    check: `kept ${what}`,
    result: "warn",
    detail: `${name} on ${node_id}: ${reason}`,
    fix: advice,
  }));

/** Reports files without a record, and those of them that stay until somebody removes them. */
export function orphansFinding({ orphans }: Pick<GcReport, "orphans">): Finding {
  const check = "orphans";
  const kept = orphans.filter(({ removed }) => !removed);
  if (kept.length === 0) return { check, result: "ok", detail: "no files without a record" };
  const lasting = kept.filter((orphan) => orphan.kept !== undefined);
  const [first] = lasting;
  if (first === undefined) {
    const detail = `${kept.length} without a record, see \`gc --dry-run\``;
    return { check, result: "ok", detail };
  }
  const names = lasting.map(
    (orphan) => `${orphan.folder}/${orphan.name} on ${orphan.node_id} (${orphan.kept})`,
  );
  return {
    check,
    result: "warn",
    detail: `files without a record that are kept: ${names.join(", ")}`,
    fix:
      "restore the catalog that lists them, or remove one for good: " +
      `\`templatecenter gc --remove ${shellWord(`${first.folder}/${first.name}`)}\``,
  };
}
