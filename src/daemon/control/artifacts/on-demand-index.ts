/** Finds, by artifact, the on-demand templates and the replicas that read it from other nodes. */
import { defineIndex, type Catalog } from "../../../domain/index.ts";

/** A replica on a node that does not have the artifact's file. */
export interface Reader {
  readonly nodeId: string;
  readonly templateId: string;
}

const TEMPLATES = defineIndex("template", ({ on_demand, artifact_released, artifact_id }) =>
  on_demand === true && artifact_released !== true && artifact_id ? [artifact_id] : [],
);

const READERS = defineIndex("replica", ({ on_demand, artifact_id }) =>
  on_demand === true && artifact_id ? [artifact_id] : [],
);

export class OnDemandIndex {
  readonly #catalog: Pick<Catalog, "index">;

  constructor(catalog: Pick<Catalog, "index">) {
    this.#catalog = catalog;
  }

  /** Ids of the on-demand templates that are made from the artifact. */
  templates(artifactId: string): string[] {
    return this.#catalog
      .index(TEMPLATES)
      .listRows(artifactId)
      .map(({ id }) => id);
  }

  readers(artifactId: string): Reader[] {
    return this.#catalog
      .index(READERS)
      .listRows(artifactId)
      .map(({ owner, id }) => ({ nodeId: owner, templateId: id }));
  }
}
