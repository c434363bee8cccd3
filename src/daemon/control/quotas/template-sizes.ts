/**
 * Computes how much disk the templates and snapshots of a project count for. Each counts once,
 * however many nodes hold it: the operator decides about the number of copies. So does each part
 * that several of the project's images share.
 */
import {
  CLUSTER,
  defineIndex,
  nodeCapabilities,
  toGuestSpec,
  startsFromBase,
  type ArtifactRecord,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const MIB = 1024 ** 2;
const TEMPLATES_BY_PROJECT = defineIndex("template", ({ project }) =>
  project === undefined ? [] : [project],
);

export interface TemplateSize {
  readonly id: string;
  readonly kind: TemplateRecord["kind"];
  readonly bytes: number;
}

export type TemplateSizeDeps = NodeDeps<"catalog" | "nodes">;

/** Adds up root filesystems, of which each part counts only the first time. */
class RootfsCount {
  readonly #keys = new Set<string>();
  /** The digests of artifacts without parts, which are the first part of what is built on them. */
  readonly #wholes: ReadonlySet<string>;

  constructor(all: readonly (ArtifactRecord | undefined)[]) {
    this.#wholes = new Set(
      all.flatMap((artifact) => (artifact && !artifact.parts ? artifact.digest : [])),
    );
  }

  /** @returns the bytes that it adds */
  add(artifact: ArtifactRecord | undefined): number {
    if (artifact === undefined) return 0;
    const whole = [{ key: artifact.artifact_id, bytes: artifact.data_bytes }];
    let added = 0;
    for (const { key, bytes } of artifact.parts ?? whole) {
      if (!this.#keys.has(key) && !this.#wholes.has(key)) added += bytes;
      this.#keys.add(key);
    }
    return added;
  }
}

/** Templates come first, and then the oldest, so that all nodes charge a part to the same one. */
const byPrecedence = (a: TemplateRecord, b: TemplateRecord): number =>
  Number(a.kind === "snapshot") - Number(b.kind === "snapshot") ||
  (a.created_at + a.template_id < b.created_at + b.template_id ? -1 : 1);

export class TemplateSizes {
  readonly #deps: TemplateSizeDeps;
  readonly #lists = new Map<string, { bytesPerMib: number; sizes: readonly TemplateSize[] }>();

  constructor(deps: TemplateSizeDeps) {
    this.#deps = deps;
    deps.catalog.subscribe(({ kind }) => {
      if (kind === "template" || kind === "artifact") this.#lists.clear();
    });
  }

  /** Size of a guest's saved memory: nothing in a cluster that runs no guests. */
  memoryBytes(memoryMib: number): number {
    const runsGuests = this.#deps.nodes.all().some((node) => nodeCapabilities(node).runsGuests);
    return runsGuests ? memoryMib * MIB : 0;
  }

  /** Says what a root filesystem would add to the project's use, and the size of its files. */
  countRootfs(project: string, artifactId: string): { added: number; whole: number } | undefined {
    const artifact = this.#findArtifact(artifactId);
    if (artifact === undefined) return undefined;
    const paid = this.#records(project).map((record) => this.#findPaidRootfs(record));
    const count = new RootfsCount(paid);
    for (const artifact of paid) count.add(artifact);
    return { added: count.add(artifact), whole: artifact.data_bytes };
  }

  #findArtifact(id = ""): ArtifactRecord | undefined {
    return this.#deps.catalog.get(CLUSTER, "artifact", id)?.value;
  }

  #findPaidRootfs(record: TemplateRecord): ArtifactRecord | undefined {
    const isFree = record.artifact_released === true || this.#runsOnShared(record);
    return isFree ? undefined : this.#findArtifact(record.artifact_id);
  }

  #records(project: string): TemplateRecord[] {
    return this.#deps.catalog.index(TEMPLATES_BY_PROJECT).list(project);
  }

  /** Each start of a sandbox asks for this list, so it is kept until the catalog changes it. */
  list(project: string): readonly TemplateSize[] {
    const bytesPerMib = this.memoryBytes(1);
    const known = this.#lists.get(project);
    if (known?.bytesPerMib === bytesPerMib) return known.sizes;
    const sizes = this.#measure(project, bytesPerMib);
    this.#lists.set(project, { bytesPerMib, sizes });
    return sizes;
  }

  #measure(project: string, bytesPerMib: number): TemplateSize[] {
    const records = this.#records(project);
    const paid = records.sort(byPrecedence).map((record) => this.#findPaidRootfs(record));
    const count = new RootfsCount(paid);
    return records.map((record, at) => {
      const { template_id: id, kind } = record;
      if (record.artifact_released === true) return { id, kind, bytes: 0 };
      const memory = startsFromBase(record)
        ? 0
        : toGuestSpec(record.request).memoryMib * bytesPerMib;
      // The size in an imported snapshot's record is only what its bundle claims.
      const isMeasured = kind === "snapshot" && record.job_id !== undefined;
      const own = (isMeasured ? record.rootfs_size_bytes_at_snapshot : undefined) ?? memory;
      return { id, kind, bytes: own + count.add(paid[at]) };
    });
  }

  /** True for a snapshot whose root filesystem is that of a template without a project. */
  #runsOnShared(record: TemplateRecord): boolean {
    const seen = new Set<string>();
    let at: TemplateRecord | undefined = record;
    while (at?.kind === "snapshot" && !seen.has(at.template_id)) {
      seen.add(at.template_id);
      at = this.#get(at.parent_id ?? "");
    }
    return at !== undefined && at.project === undefined && at.artifact_id === record.artifact_id;
  }

  #get(id: string): TemplateRecord | undefined {
    return this.#deps.catalog.get(CLUSTER, "template", id)?.value;
  }
}
