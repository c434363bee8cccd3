/**
 * Computes how much disk the templates and snapshots of a project count for. Each counts once,
 * however many nodes hold it: the operator decides about the number of copies.
 */
import {
  CLUSTER,
  nodeCapabilities,
  toGuestSpec,
  startsFromBase,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const MIB = 1024 ** 2;

export interface TemplateSize {
  readonly id: string;
  readonly kind: TemplateRecord["kind"];
  readonly bytes: number;
}

export type TemplateSizeDeps = NodeDeps<"catalog" | "nodes">;

export class TemplateSizes {
  readonly #deps: TemplateSizeDeps;
  /** Project of each template or snapshot that has one. Absent until the first use. */
  #owners: Map<string, string> | undefined;
  readonly #byProject = new Map<string, Set<string>>();

  constructor(deps: TemplateSizeDeps) {
    this.#deps = deps;
    deps.catalog.subscribe(({ kind, id }) => {
      if (kind === "template" && this.#owners !== undefined) this.#index(this.#owners, id);
    });
  }

  /** Size of a guest's saved memory: nothing in a cluster that runs no guests. */
  memoryBytes(memoryMib: number): number {
    const runsGuests = this.#deps.nodes.all().some((node) => nodeCapabilities(node).runsGuests);
    return runsGuests ? memoryMib * MIB : 0;
  }

  /** Reports whether the project pays for that root filesystem already. */
  countsArtifact(project: string, artifactId: string): boolean {
    return this.#records(project).some(
      (one) =>
        one.artifact_id === artifactId &&
        one.artifact_released !== true &&
        !this.#runsOnShared(one),
    );
  }

  #records(project: string): TemplateRecord[] {
    if (this.#owners === undefined) {
      this.#owners = new Map();
      for (const { id } of this.#deps.catalog.list("template")) this.#index(this.#owners, id);
    }
    return [...(this.#byProject.get(project) ?? [])].flatMap((id) => this.#get(id) ?? []);
  }

  list(project: string): TemplateSize[] {
    const records = this.#records(project);
    if (records.length === 0) return [];
    const bytesPerMib = this.memoryBytes(1);
    // A root filesystem counts for the first object that keeps it, and templates come first.
    const counted = new Set<string>();
    const rootfsBytes = ({ artifact_id: id = "" }: TemplateRecord): number => {
      if (counted.has(id)) return 0;
      counted.add(id);
      return this.#deps.catalog.get(CLUSTER, "artifact", id)?.value?.data_bytes ?? 0;
    };
    records.sort((a, b) => Number(a.kind === "snapshot") - Number(b.kind === "snapshot"));
    return records.map((record) => {
      const { template_id: id, kind } = record;
      if (record.artifact_released === true) return { id, kind, bytes: 0 };
      const memory = startsFromBase(record)
        ? 0
        : toGuestSpec(record.request).memoryMib * bytesPerMib;
      // The size in an imported snapshot's record is only what its bundle claims.
      const isMeasured = kind === "snapshot" && record.job_id !== undefined;
      const own = (isMeasured ? record.rootfs_size_bytes_at_snapshot : undefined) ?? memory;
      return { id, kind, bytes: own + (this.#runsOnShared(record) ? 0 : rootfsBytes(record)) };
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

  #index(owners: Map<string, string>, id: string): void {
    this.#byProject.get(owners.get(id) ?? "")?.delete(id);
    owners.delete(id);
    const project = this.#get(id)?.project;
    if (project === undefined) return;
    owners.set(id, project);
    this.#byProject.set(project, (this.#byProject.get(project) ?? new Set<string>()).add(id));
  }
}
