/** The real queries over an in-memory catalog, and the API over them. */
import { createQueries, type QueryDeps } from "../../src/daemon/control/queries.ts";
import type { AppDeps } from "../../src/daemon/http/kit/ports.ts";
import type { ArtifactRecord, JobRecord, NodeFact, Queries } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { aJob, aNode, anArtifact } from "./fake-http-service.ts";
import { httpFixture, realRandom } from "./http-app.ts";
import { memoryRecords } from "./records.ts";
import { memoryDatabase, realClock, recordedLog } from "./storage.ts";

export const jobRecord = (id: string, change: Partial<JobRecord> = {}): JobRecord => ({
  ...aJob({ job_id: id, status: "READY" }),
  ...change,
});

export const artifactRecord = (id: string): ArtifactRecord => {
  const { holders: _holders, ...record } = anArtifact({ artifact_id: id });
  return { ...record, download_token: "download-secret" };
};

/** @param nodes facts of the members; the first one is the node itself */
export async function catalogQueries(nodes: readonly NodeFact[] = [aNode()]) {
  const catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  const records = memoryRecords(catalog);
  const queries: Queries = createQueries({
    store: { diskBytes: () => undefined },
    catalog,
    records,
    random: realRandom,
    isolateGuests: false,
    provenances: { statusOf: async () => "unknown" },
    nodes: {
      self: nodes[0]?.node_id,
      all: () => nodes,
      get: (id: string) => nodes.find(({ node_id }) => node_id === id),
      isMember: () => true,
      onChange: () => () => undefined,
    },
  } as unknown as QueryDeps);
  return {
    catalog,
    records,
    queries,
    api: (over: Partial<AppDeps> = {}) => httpFixture({ queries, ...over }),
  };
}
