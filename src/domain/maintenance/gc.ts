/**
 * Rules for garbage collection of artifacts: what refers to an artifact, and what to do with it
 * now. Uses and deletions are ordered by changes of the artifact's record: every user renews it
 * there, the collector changes the same record, and a node names itself there before it removes its
 * bytes. Therefore a use and a deletion cannot both believe that they won. Pure.
 */
import { artifactMachine } from "../records/artifact.ts";
import { isActiveJob } from "../records/job.ts";
import { LIMITS } from "../base/limits.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";

export interface ArtifactReference {
  readonly kind: "template" | "snapshot" | "job";
  readonly id: string;
  readonly status: string;
  /** Role of the artifact for the referrer. */
  readonly why: string;
}

/** A reference that is about to disappear and does not count. */
export interface ExceptReference {
  readonly jobId?: string;
  readonly templateId?: string;
}

export interface ReferenceRecords {
  readonly templates: Iterable<TemplateRecord>;
  readonly jobs: Iterable<JobRecord>;
}

const ARTIFACT_ANNOTATION = "cube.master.rootfs.artifact.id";

/** Records never change, and each collection step scans all of them. */
const NAMED = new WeakMap<TemplateRecord, readonly string[]>();

/** Lists the artifacts that a template uses: its own, its frozen files and its stored request's. */
export function namedArtifacts(template: TemplateRecord): readonly string[] {
  if (template.artifact_released === true) return [];
  const known = NAMED.get(template);
  if (known !== undefined) return known;
  const { request } = template;
  const containers = request.containers ?? [];
  const all = [
    template.artifact_id,
    ...(template.frozen?.files ?? []).map((file) => file.artifact_id),
    request.annotations?.[ARTIFACT_ANNOTATION],
    ...containers.map((container) => container?.image?.image),
    ...containers.map((container) => container?.image?.annotations?.[ARTIFACT_ANNOTATION]),
  ];
  const named = [...new Set(all.filter((id): id is string => id !== undefined && id !== ""))];
  NAMED.set(template, named);
  return named;
}

/** Lists the artifacts that a job needs while it runs. */
export function listJobArtifacts(job: JobRecord): string[] {
  if (!isActiveJob(job) || job.artifact_released === true) return [];
  const { artifact_id = "", artifact_ids = [] } = job;
  return [...new Set([artifact_id, ...artifact_ids])].filter((id) => id !== "");
}

/**
 * Lists all references by artifact id: from templates and snapshots of any status and active jobs.
 * @param found references of other records, to add to
 */
export function referencesByArtifact(
  { templates, jobs }: ReferenceRecords,
  except: ExceptReference = {},
  found = new Map<string, ArtifactReference[]>(),
): Map<string, ArtifactReference[]> {
  const add = (artifactId: string, reference: ArtifactReference) => {
    const known = found.get(artifactId);
    if (known === undefined) found.set(artifactId, [reference]);
    else known.push(reference);
  };
  for (const template of templates) {
    const { template_id: id, kind, status, artifact_id } = template;
    if (id === except.templateId) continue;
    for (const artifactId of namedArtifacts(template)) {
      const isFile =
        template.frozen?.files.some((file) => file.artifact_id === artifactId) === true;
      const why =
        artifactId === artifact_id
          ? "made from it"
          : isFile
            ? "frozen in it"
            : "named in its stored request";
      add(artifactId, { kind, id, status, why });
    }
  }
  for (const job of jobs) {
    const { job_id: id, status } = job;
    if (id === except.jobId) continue;
    for (const artifactId of listJobArtifacts(job))
      add(artifactId, { kind: "job", id, status, why: `in ${job.phase}` });
  }
  return found;
}

/**
 * `grace`: nothing refers to it, so its grace period begins. `renew`: it is in use (again).
 * `orphan`: its build has no builder and no job waits for it. `release`: its files are removed.
 * `lost`: it is in use, but no copy is left. `forget`: no file is left, so the record is removed.
 */
export type GcStep = "none" | "grace" | "renew" | "orphan" | "release" | "lost" | "forget";

/** Reports whether only a node that would know of every reference may take the step. */
export const takesAway = (step: GcStep): boolean => step !== "none" && step !== "renew";

export interface ArtifactSight {
  readonly references: readonly ArtifactReference[];
  /** True while the leadership that builds it lasts. */
  readonly isBuilding: boolean;
  /** Members that hold all of its bytes. */
  readonly holders: readonly string[];
  readonly nowSeconds: number;
  /**
   * Rest of the grace period, counted by this node since it saw the period begin. The deadlines in
   * the record come from another node's clock: they are shown, but never decide a removal.
   */
  readonly graceLeftMs: number;
  /** Skip the grace period: the build has failed, or the disk is full. */
  readonly isUrgent?: boolean;
}

/** Members that hold it and have not begun to remove it. */
export const remainingHolders = (artifact: ArtifactRecord, holders: readonly string[]): string[] =>
  holders.filter((node) => artifact.cleaned_by?.includes(node) !== true);

/** Earliest removal, or the next check while it is in use: unix seconds of this node's clock. */
export const keptUntil = (artifact: ArtifactRecord, sight: ArtifactSight): number =>
  artifact.unreferenced_at === undefined || artifact.status === "CLEANUP_PENDING"
    ? artifact.gc_deadline
    : sight.nowSeconds + Math.ceil(sight.graceLeftMs / 1_000);

/** True when it is in use but keeps its mark, and no other node would remove it soon. */
const isHeldLong = (artifact: ArtifactRecord, { graceLeftMs, nowSeconds }: ArtifactSight) => {
  const half = LIMITS.artifactTtlMs / 2;
  const isLong = graceLeftMs > half && (artifact.gc_deadline - nowSeconds) * 1_000 > half;
  return artifact.contested === true && artifact.status !== "CLEANUP_PENDING" && isLong;
};

/** True when a node marked it as unused. A node that knows of a use must then object at once. */
export const isMarked = ({ unreferenced_at, status }: ArtifactRecord): boolean =>
  unreferenced_at !== undefined || status === "CLEANUP_PENDING";

/** Decides what to do with an artifact now. */
export function gcStep(artifact: ArtifactRecord, sight: ArtifactSight): GcStep {
  const { references, nowSeconds } = sight;
  const isUsed = references.length > 0;
  switch (artifact.status) {
    case "PENDING":
    case "BUILDING":
      return sight.isBuilding || references.some(({ kind }) => kind === "job") ? "none" : "orphan";
    case "CLEANUP_PENDING":
      if (!isUsed) return sight.holders.length === 0 ? "forget" : "none";
      return remainingHolders(artifact, sight.holders).length > 0 ? "renew" : "lost";
    case "READY":
    case "FAILED":
    case "ORPHANED":
      if (isUsed) {
        const isLate = artifact.status === "READY" && artifact.gc_deadline <= nowSeconds;
        if (artifact.unreferenced_at === undefined) return isLate ? "renew" : "none";
        return isHeldLong(artifact, sight) ? "none" : "renew";
      }
      if (sight.isUrgent === true) return "release";
      // The nodes that knew of the use say it is over, so the ordinary grace period begins.
      if (artifact.unreferenced_at === undefined || artifact.contested === true) return "grace";
      return sight.graceLeftMs <= 0 ? "release" : "none";
  }
}

export interface GcTimes {
  readonly nowMs: number;
  /** Time until an artifact in use is checked again. */
  readonly ttlMs: number;
  /** Time that an unreferenced artifact is kept. */
  readonly graceMs: number;
}

/** Gives the record after a step; `null` to remove it, `undefined` to leave it unchanged. */
export function applyGcStep(
  artifact: ArtifactRecord,
  step: GcStep,
  { nowMs, ttlMs, graceMs }: GcTimes,
): ArtifactRecord | null | undefined {
  const at = new Date(nowMs).toISOString();
  const after = (ms: number) => Math.floor((nowMs + ms) / 1_000);
  const next = (event: string) =>
    artifactMachine.next(artifact.artifact_id, artifact.status, event);
  const { unreferenced_at: _since, contested, ...used } = artifact;
  switch (step) {
    case "none":
      return undefined;
    case "forget":
      return null;
    case "grace":
      return { ...used, unreferenced_at: at, gc_deadline: after(graceMs), updated_at: at };
    case "renew": {
      const isServed = artifact.status === "READY" || artifact.status === "CLEANUP_PENDING";
      const status = isServed ? next("renew") : artifact.status;
      const renewed = { ...used, status, gc_deadline: after(ttlMs), updated_at: at };
      if (!isMarked(artifact)) return renewed;
      // A second mark in spite of the use: some node cannot read the use and would never stop
      // marking.
      return { ...renewed, contested: true, ...(contested ? { unreferenced_at: at } : {}) };
    }
    case "orphan": {
      const { builder: _gone, ...orphan } = artifact;
      const last_error = "the node that built it has stopped and no job waits for it";
      return { ...orphan, status: next("orphan"), last_error, updated_at: at };
    }
    case "release":
      return { ...artifact, status: next("release"), updated_at: at };
    case "lost": {
      const last_error = "its last copy was removed";
      return { ...used, status: next("fail"), last_error, updated_at: at };
    }
  }
}
