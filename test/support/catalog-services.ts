/** Real services over an in-memory catalog, as far as they read it, and the API over them. */
import { createArtifactService } from "../../src/daemon/control/artifacts/artifact-service.ts";
import { createNodeService } from "../../src/daemon/control/records/nodes.ts";
import { createJobService } from "../../src/daemon/control/jobs/job-service.ts";
import { createSnapshotService } from "../../src/daemon/control/snapshots/snapshot-service.ts";
import { createTagService } from "../../src/daemon/control/templates/tags.ts";
import { createTemplateReads } from "../../src/daemon/control/templates/template-reads.ts";
import type { AppDeps } from "../../src/daemon/http/kit/ports.ts";
import type { ArtifactRecord, JobRecord, NodeFact } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { aJob, aNode, anArtifact, createFakeService, withMethods } from "./fake-http-service.ts";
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
export async function catalogServices(nodes: readonly NodeFact[] = [aNode()]) {
  const catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  const records = memoryRecords(catalog);
  const nodeId = nodes[0]?.node_id;
  const deps = {
    nodeId,
    store: { diskBytes: () => undefined, findDigest: () => undefined },
    catalog,
    records,
    random: realRandom,
    isolateGuests: false,
    provenances: { getStatus: async () => "unknown" },
    nodes: {
      self: nodeId,
      all: () => nodes,
      get: (id: string) => nodes.find(({ node_id }) => node_id === id),
      isMember: () => true,
      onChange: () => () => undefined,
    },
  };
  // The rest of their dependencies is for writes, logs and files.
  const templates = createTemplateReads(deps as never);
  const { filterId, findSortable } = templates;
  const all = { ...deps, templates, filterId, findSortable } as never;
  const services = withMethods(createFakeService().services, {
    templates,
    tags: createTagService(all),
    jobs: createJobService(all),
    artifacts: createArtifactService(all),
    snapshots: createSnapshotService(all),
    nodes: createNodeService(deps.nodes as never),
  });
  return {
    catalog,
    records,
    services,
    api: (over: Partial<AppDeps> = {}) => httpFixture({ services, ...over }),
  };
}
