/** Reads artifacts and their files, and removes the unused ones on request. */
import { createHash, timingSafeEqual } from "node:crypto";
import {
  AppError,
  CLUSTER,
  type ArtifactInfo,
  type ArtifactRecord,
  type ArtifactService,
  type ArtifactStore,
  type Catalog,
  type SwarmView,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Cleanup } from "./cleanup.ts";
import type { Collection } from "./collection.ts";
import { findHeldBytes, type SizeStore } from "./held-bytes.ts";
import type { ImageSupply } from "./image-supply.ts";
import type { PackageLists } from "./package-lists.ts";
import type { Provenances } from "./provenance.ts";
import { keyOfToken, takePage, pageSize, wantsPage, type Row } from "../records/pages.ts";

export interface ArtifactServiceDeps extends NodeDeps<"catalog" | "nodes"> {
  readonly store: SizeStore & Pick<ArtifactStore, "read" | "find" | "isSuspect">;
  readonly imageSupply: Pick<ImageSupply, "ensure">;
  readonly provenances: Pick<Provenances, "getStatus">;
  readonly packageLists: Pick<PackageLists, "read">;
  readonly collection: Pick<Collection, "whyArtifact" | "collect">;
  readonly cleanup: Pick<Cleanup, "undelete">;
  readonly swarms: () => readonly SwarmView[];
}

const sha256 = (text: string): Buffer => createHash("sha256").update(text).digest();

export function createArtifactService(deps: ArtifactServiceDeps): ArtifactService {
  const { catalog, nodes, store, collection } = deps;
  const find = (id: string): ArtifactRecord => {
    const artifact = catalog.get(CLUSTER, "artifact", id)?.value;
    if (artifact !== undefined) return artifact;
    throw new AppError("artifact_not_found", `artifact ${JSON.stringify(id)} not found`);
  };
  const artifactInfo = ({ download_token, ...artifact }: ArtifactRecord): ArtifactInfo => {
    const disk_bytes = findHeldBytes(store, artifact);
    const holdings = [...catalog.list("holding", { id: artifact.artifact_id })];
    const holders = holdings.map(({ owner }) => owner);
    return { ...artifact, holders, ...(disk_bytes === undefined ? {} : { disk_bytes }) };
  };
  const isIntactHere = ({ artifact_id, digest }: ArtifactRecord): boolean =>
    store.find(artifact_id)?.digest === digest && !store.isSuspect(digest);
  const listOtherHolders = ({ artifact_id: id, digest }: ArtifactRecord): string[] =>
    [...catalog.list("holding", { id })]
      .filter(({ value }) => value?.complete === true && value.digest === digest)
      .map(({ owner }) => owner)
      .filter((owner) => owner !== nodes.self);

  return {
    get: (id) => artifactInfo(find(id)),
    list(page = {}) {
      const after = keyOfToken(page.next_token);
      const rows = artifactsFrom(catalog, after);
      const found = takePage(rows, wantsPage(page) ? pageSize(page.limit) : Infinity);
      return { ...found, items: found.items.map(artifactInfo) };
    },
    provenanceStatus: async (id) => deps.provenances.getStatus(find(id)),
    packages: async (id) => deps.packageLists.read(find(id)),
    explain: (id) => collection.whyArtifact(id),
    swarms(artifactId) {
      const all = deps.swarms();
      if (artifactId === undefined) return all;
      find(artifactId);
      return all.filter((swarm) => swarm.artifact_id === artifactId);
    },
    listSources(id) {
      const artifact = catalog.get(CLUSTER, "artifact", id)?.value;
      if (artifact === undefined || isIntactHere(artifact)) return [];
      return listOtherHolders(artifact).filter((node) => nodes.get(node)?.healthy === true);
    },
    downloadToken: (id) => find(id).download_token ?? "",
    async open(id, token, range) {
      const artifact = find(id);
      const info = artifactInfo(artifact);
      const expected = artifact.download_token ?? "";
      if (expected !== "" && !timingSafeEqual(sha256(expected), sha256(token ?? ""))) {
        throw new AppError("artifact_token_invalid", `the token for artifact ${id} is not valid`);
      }
      if (info.status !== "READY") {
        throw new AppError("artifact_not_ready", `artifact ${id} is ${info.status}`);
      }
      await deps.imageSupply.ensure(id);
      const holders = isIntactHere(artifact) ? [] : listOtherHolders(artifact);
      if (holders.length > 0) {
        throw new AppError(
          "artifact_source_missing",
          `the file of ${id} is on ${holders.join(" and ")}, which ${nodes.self} cannot reach`,
          { meta: { holders } },
        );
      }
      return { info, body: await store.read(id, range) };
    },
    async undelete(id) {
      await deps.cleanup.undelete(id);
      return artifactInfo(find(id));
    },
    collectGarbage: (options) => collection.collect(options),
  };
}

function* artifactsFrom(catalog: Catalog, after?: string): Iterable<Row<ArtifactRecord>> {
  const start = after === undefined ? {} : { after };
  for (const { id, value } of catalog.list("artifact", { owner: CLUSTER, ...start })) {
    if (value !== undefined) yield { key: id, item: value };
  }
}
