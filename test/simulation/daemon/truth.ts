/**
 * Knowledge that no single daemon has: the newest records, what was deleted, which nodes were out
 * of touch, and what each host really holds. Checks here that forbidden things never happen.
 */
import {
  CLUSTER,
  isActiveJob,
  referencesByArtifact,
  type ArtifactRecord,
  type DriverSnapshot,
  type Entry,
  type JobRecord,
  type RuntimeRef,
  type TemplateRecord,
} from "../../../src/domain/index.ts";
import type { World } from "../world.ts";
import type { DaemonNode } from "./daemon-node.ts";
import type { BuildUnderWay } from "./images.ts";

/** A node that was believed dead this recently may not have been queried. */
const AWAY_MS = 20_000;
/** A host that has just resumed learns within this time that its leadership is over. */
const WOKEN_MS = 1_500;

interface Fields {
  readonly epoch?: number;
  readonly worked_by?: string;
}

interface ObservedState {
  readonly status?: string;
  readonly phase?: string;
}

export class Truth {
  readonly #world: World;
  readonly #nodes: () => readonly DaemonNode[];
  readonly #fail: (what: string) => void;
  readonly #records = new Map<string, Entry>();
  /** Deleted templates and snapshots → nodes that were out of touch at the decision. */
  readonly gone = new Map<string, ReadonlySet<string>>();
  /** Node → time when another node last believed it dead. */
  readonly #troubledAt = new Map<string, number>();
  /** Template and epoch → nodes that have worked under it. */
  readonly #leaders = new Map<string, string>();
  readonly #judged = new Set<string>();
  /** Snapshots that were READY once, so somebody may rely on them. */
  readonly #taken = new Set<string>();
  /** Version of the record with which the deletion of a template began. */
  readonly #deletedSince = new Map<string, number>();
  readonly builds = new Set<BuildUnderWay>();

  constructor(world: World, nodes: () => readonly DaemonNode[], fail: (what: string) => void) {
    this.#world = world;
    this.#nodes = nodes;
    this.#fail = fail;
  }

  *all<T>(kind: "template" | "job" | "artifact"): Iterable<T> {
    for (const entry of this.#records.values()) {
      if (entry.kind === kind && entry.value !== undefined) yield entry.value as T;
    }
  }

  templates(): TemplateRecord[] {
    return [...this.all<TemplateRecord>("template")];
  }

  jobs(): JobRecord[] {
    return [...this.all<JobRecord>("job")];
  }

  activeJobs(): JobRecord[] {
    return this.jobs().filter(isActiveJob);
  }

  artifacts(): ArtifactRecord[] {
    return [...this.all<ArtifactRecord>("artifact")];
  }

  /** Notes that a node is out of touch now. */
  troubled(name: string): void {
    this.#troubledAt.set(name, this.#world.now);
  }

  hear(at: string, entry: Entry): void {
    if (entry.owner !== CLUSTER) return;
    const key = `${entry.kind}/${entry.id}`;
    const known = this.#records.get(key);
    if (known !== undefined && known.version >= entry.version) return;
    this.#records.set(key, entry);
    const wasDeleting = (known?.value as ObservedState | undefined)?.status === "DELETING";
    if ((entry.value as ObservedState | undefined)?.status === "DELETING" && !wasDeleting) {
      this.#deletedSince.set(entry.id, entry.version);
    }
    if (entry.kind === "template" || entry.kind === "job" || entry.kind === "artifact") {
      const { status = "gone", phase = "" } = (entry.value ?? {}) as ObservedState;
      this.#world.note(`${at} ${key} ${status} ${phase}`);
    }
    if (entry.kind === "template" && entry.value === undefined) this.#onDeleted(entry.id);
    if (
      entry.kind === "template" &&
      (entry.value as ObservedState | undefined)?.status === "READY"
    ) {
      this.#taken.add(entry.id);
    }
    if (entry.kind === "template" && entry.value !== undefined && this.gone.has(entry.id)) {
      this.#fail(`${entry.id} is back after it was deleted`);
    }
    if (entry.kind === "template") this.#checkReleased(entry.value as TemplateRecord | undefined);
    if (entry.kind === "job") this.#checkLeader(entry.value as (JobRecord & Fields) | undefined);
  }

  #checkReleased(template: TemplateRecord | undefined): void {
    if (template?.artifact_released !== true) return;
    const { template_id: id, status } = template;
    if (status === "FAILED" || status === "DELETING") return;
    this.#fail(`${id} is ${status}, and has given up its artifact`);
  }

  /** Checks that only one node works under an epoch. */
  #checkLeader(job: (JobRecord & Fields) | undefined): void {
    if (job?.epoch === undefined || job.worked_by === undefined) return;
    if (job.operation !== "CREATE" && job.operation !== "REDO") return;
    const key = `${job.job_id}@${job.epoch}`;
    const known = this.#leaders.get(key);
    if (known !== undefined && known !== job.worked_by && job.status === "RUNNING") {
      // The record's epoch rises with the first write of a new leader, which names itself there.
      this.#fail(`${known} and ${job.worked_by} both worked on ${key}`);
    }
    this.#leaders.set(key, job.worked_by);
  }

  isAway(node: DaemonNode): boolean {
    const { host } = node;
    if (!host.up || this.#world.now < host.pausedUntil + AWAY_MS) return true;
    const at = this.#troubledAt.get(node.name);
    if (at !== undefined && this.#world.now - at < AWAY_MS) return true;
    return this.#nodes().some(
      ({ daemon }) => daemon !== undefined && !daemon.state.cluster.liveness.isUp(node.name),
    );
  }

  /** Checks that a ref outlives its snapshot only if its node could not be queried. */
  #onDeleted(id: string): void {
    this.#world.count("deletions");
    const away = new Set(this.#nodes().flatMap((node) => (this.isAway(node) ? [node.name] : [])));
    this.gone.set(id, away);
    for (const node of this.#nodes()) {
      const held = refsOnDisk(node).filter((ref) => ref.snapshot_id === id);
      if (held.length === 0) continue;
      // The fence of an earlier, cancelled deletion says nothing about this one.
      const fence = node.disk.rows.local.get(`setting\0ref-fence/${id}`);
      const isFenced = Number(fence ?? 0) >= (this.#deletedSince.get(id) ?? 0);
      if (away.has(node.name) && !isFenced) this.#world.count("refs of nodes that were away");
      else
        this.#fail(`${id} was deleted while ${held[0]?.sandbox_id ?? ""} on ${node.name} has it`);
    }
  }

  /** Runs after every step. */
  check(): void {
    for (const node of this.#nodes()) this.#checkRefs(node);
    this.#checkLeaderships();
    if (this.builds.size > 1) this.#checkBuilds();
  }

  #checkRefs(node: DaemonNode): void {
    const { daemon } = node;
    if (daemon === undefined || this.gone.size === 0) return;
    for (const id of daemon.runtime.refs.usedSnapshots()) {
      const away = this.gone.get(id);
      const key = `${node.name}#${node.host.incarnation}/${id}`;
      if (away === undefined || away.has(node.name) || this.#judged.has(key)) continue;
      // The ref was given before this node could learn of the deletion, while it could not be
      // fenced.
      const isUnheard = daemon.state.catalog.get(CLUSTER, "template", id)?.value !== undefined;
      // The fence of an earlier, cancelled deletion says nothing about this one.
      const fence = node.disk.rows.local.get(`setting\0ref-fence/${id}`);
      const isFenced = Number(fence ?? 0) >= (this.#deletedSince.get(id) ?? 0);
      if (isFenced || !isUnheard) this.#fail(`${node.name} has a ref of ${id}, which is deleted`);
      this.#judged.add(key);
    }
  }

  #checkLeaderships(): void {
    for (const { template_id: id } of this.all<TemplateRecord | JobRecord>("job")) {
      let holder = "";
      for (const node of this.#nodes()) {
        if (node.daemon?.state.cluster.elections.findLeadership(id) === undefined) continue;
        if (holder !== "") this.#fail(`two leaders of ${id}: ${holder}, ${node.name}`);
        holder = node.name;
      }
    }
  }

  #checkBuilds(): void {
    const at = new Map<string, BuildUnderWay>();
    for (const build of [...this.builds]) {
      const { host } = build.machine;
      if (!host.up || host.incarnation !== build.incarnation) {
        this.builds.delete(build);
        continue;
      }
      if (this.#world.now < host.pausedUntil + WOKEN_MS) continue;
      const other = at.get(build.imageDigest);
      if (other !== undefined) {
        const names = `${other.machine.host.name} and ${host.name}`;
        this.#fail(`${names} both build ${build.imageDigest}`);
      }
      at.set(build.imageDigest, build);
    }
  }

  /** Frozen files of a sandbox are removed with the snapshot's deletion, not before. */
  removesSnapshot(name: string, { snapshotId }: DriverSnapshot): void {
    if (snapshotId === undefined) return;
    this.#world.count("removed snapshots");
    // A node that died while it wrote the deletion knows about it before all others.
    const node = this.#nodes().find((one) => one.name === name);
    const written = node?.disk.entry({ owner: CLUSTER, kind: "template", id: snapshotId });
    const isDeleted =
      this.#records.get(`template/${snapshotId}`)?.value === undefined ||
      (written !== undefined && written.value === undefined);
    if (isDeleted || !this.#taken.has(snapshotId)) return;
    const isElsewhere = this.#nodes().some(({ machine }) =>
      [...machine.dirs.values()].some((one) => one?.snapshotId === snapshotId),
    );
    if (!isElsewhere) this.#fail(`only copy lost: ${snapshotId} on ${name}`);
  }

  /** Called before a node deletes the bytes of an artifact. */
  removesBytes(name: string, artifactId: string): void {
    this.#world.count("removed copies");
    const isElsewhere = this.#nodes().some(
      (node) =>
        node.name !== name &&
        [...node.machine.files.values()].some(({ sidecars }) => sidecars.has(artifactId)),
    );
    if (isElsewhere) return;
    const templates = this.templates().filter(
      ({ status }) => status !== "FAILED" && status !== "DELETING",
    );
    const [user] = referencesByArtifact({ templates, jobs: [] }).get(artifactId) ?? [];
    if (user === undefined) return;
    this.#fail(`the last copy of ${artifactId} goes from ${name}, and ${user.id} refers to it`);
  }
}

/** ACTIVE refs, as a start after a crash would find them. */
export function refsOnDisk(node: DaemonNode): RuntimeRef[] {
  return [...node.disk.rows.local]
    .filter(([key]) => key.startsWith("runtime-ref\0"))
    .map(([, row]) => row as RuntimeRef)
    .filter(({ status }) => status === "ACTIVE");
}
