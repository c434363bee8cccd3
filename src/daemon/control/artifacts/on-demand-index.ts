/**
 * Finds, by artifact, the on-demand templates and the replicas that read it from other nodes. It
 * follows the catalog's changes, because a search of all records is too slow for each decision.
 */
import { CLUSTER, type Catalog } from "../../../domain/index.ts";

/** A replica on a node that does not have the artifact's file. */
export interface Reader {
  readonly nodeId: string;
  readonly templateId: string;
}

/** Values by key, each of which belongs to one artifact. */
class ByArtifact<T> {
  readonly #artifacts = new Map<string, string>();
  readonly #values = new Map<string, Map<string, T>>();

  /** @param artifactId undefined removes the key */
  set(key: string, artifactId: string | undefined, value: T): void {
    const before = this.#artifacts.get(key);
    if (before === artifactId) return;
    if (before !== undefined) {
      this.#artifacts.delete(key);
      const values = this.#values.get(before);
      if (values?.delete(key) === true && values.size === 0) this.#values.delete(before);
    }
    if (artifactId === undefined) return;
    this.#artifacts.set(key, artifactId);
    const values = this.#values.get(artifactId) ?? new Map<string, T>();
    this.#values.set(artifactId, values.set(key, value));
  }

  get(artifactId: string): T[] {
    return [...(this.#values.get(artifactId)?.values() ?? [])];
  }
}

export class OnDemandIndex {
  readonly #catalog: Pick<Catalog, "get" | "list" | "subscribe">;
  readonly #templates = new ByArtifact<string>();
  readonly #readers = new ByArtifact<Reader>();
  #isLoaded = false;

  constructor(catalog: Pick<Catalog, "get" | "list" | "subscribe">) {
    this.#catalog = catalog;
    catalog.subscribe(({ kind, owner, id }) => {
      if (!this.#isLoaded) return;
      if (kind === "template") this.#indexTemplate(id);
      if (kind === "replica") this.#indexReplica(owner, id);
    });
  }

  /** Ids of the on-demand templates that are made from the artifact. */
  templates(artifactId: string): string[] {
    this.#load();
    return this.#templates.get(artifactId);
  }

  readers(artifactId: string): Reader[] {
    this.#load();
    // The facts of a removed node are purged without an event, and the node may join again.
    for (const { nodeId, templateId } of this.#readers.get(artifactId))
      this.#indexReplica(nodeId, templateId);
    return this.#readers.get(artifactId);
  }

  #load(): void {
    if (this.#isLoaded) return;
    this.#isLoaded = true;
    for (const { id, value } of this.#catalog.list("template")) {
      if (value?.on_demand === true) this.#indexTemplate(id);
    }
    for (const { owner, id, value } of this.#catalog.list("replica")) {
      if (value?.on_demand === true) this.#indexReplica(owner, id);
    }
  }

  #indexTemplate(id: string): void {
    const template = this.#catalog.get(CLUSTER, "template", id)?.value;
    const isUser = template?.on_demand === true && template.artifact_released !== true;
    this.#templates.set(id, isUser ? template.artifact_id : undefined, id);
  }

  #indexReplica(nodeId: string, templateId: string): void {
    const replica = this.#catalog.get(nodeId, "replica", templateId)?.value;
    const artifactId = replica?.on_demand === true ? replica.artifact_id : undefined;
    this.#readers.set(`${nodeId}\0${templateId}`, artifactId, { nodeId, templateId });
  }
}
