/** The part of the composition root that exports and imports templates as bundles. */
import type { BundleService, TemplateService } from "../../domain/index.ts";
import { isHeldElsewhere } from "../control/artifacts/builder.ts";
import { openCachedImage } from "../control/bundles/cached-image.ts";
import { createExports } from "../control/bundles/exports.ts";
import { createImports } from "../control/bundles/imports.ts";
import { createRelay } from "../control/bundles/relay.ts";
import { withoutRecord } from "../control/jobs/find-jobs.ts";
import type { State } from "./state.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";

interface BundleDeps extends Pick<Work, "files"> {
  readonly templates: Pick<TemplateService, "get">;
  readonly refuseWhenDraining: () => void;
}

export function createBundleService(
  state: State,
  { driver, replicas, checkpointFiles }: Pick<Runtime, "driver" | "replicas" | "checkpointFiles">,
  { files, templates, refuseWhenDraining }: BundleDeps,
): BundleService {
  const { imageSupply, jobLog, config, version, log, clock, random } = state;
  const { catalog, records, facts, store, transport, members, nodes } = state;
  const { space, artifactHolds, isInBucket, provenances, membership } = state;
  const signer = () => membership.signer();
  const exports = createExports({
    imageSupply,
    version,
    clock,
    catalog,
    records,
    facts,
    store,
    members,
    nodes,
    driver,
    replicas,
    checkpointFiles,
    signer,
    async openCached(artifact, signal) {
      const chunks = state.chunkServices?.chunks;
      return chunks?.isPrepared(artifact.digest) &&
        isHeldElsewhere({ clock, catalog, nodes, isInBucket }, state.nodeId, artifact)
        ? openCachedImage(chunks, artifact.digest, signal)
        : undefined;
    },
  });
  const imports = createImports({
    jobLog,
    log: log.child({ module: "import" }),
    clock,
    random,
    records,
    facts,
    store,
    members,
    nodes,
    space,
    artifactHolds,
    provenances,
    driver,
    replicas,
    signer,
    files,
    jobDeadlineMs: config.job_deadline_ms,
  });
  const relay = createRelay({
    clock,
    random,
    transport,
    members,
    isUp: (nodeId) => nodes.get(nodeId)?.healthy === true,
    findProject: (id) => records.get("template", id)?.project,
    async open(id, options) {
      const record = records.get("template", id);
      if (record === undefined) throw withoutRecord(records, id);
      return exports.open(record, options);
    },
  });
  return {
    export: (idOrName, { signal }, { isLayered = false } = {}) =>
      relay.open(templates.get(idOrName).template_id, { isLayered, signal }),
    async import(source, request, context) {
      refuseWhenDraining();
      return imports.take(source, request, context);
    },
  };
}
