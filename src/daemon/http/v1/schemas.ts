/**
 * Gives the domain's schemas their OpenAPI names. Schemas have the `openapi` method only if
 * @hono/zod-openapi was imported before they were created, so the domain's schemas are cloned.
 */
import { z } from "@hono/zod-openapi";
import {
  LIMITS,
  accessTokenListSchema,
  acquireRefSchema,
  adoptedCompatSchema,
  artifactInfoSchema,
  auditPageSchema,
  auditReportSchema,
  artifactWhySchema,
  buildTemplateSchema,
  clusterViewSchema,
  commitTemplateSchema,
  compatMatrixSchema,
  compatPreviewSchema,
  compatScanSchema,
  createAccessTokenSchema,
  createFromImageSchema,
  createTokenSchema,
  createdAccessTokenSchema,
  createdTokenSchema,
  gcReportSchema,
  buildCacheSchema,
  pruneReportSchema,
  pruneRequestSchema,
  importedSchema,
  restoreProgressSchema,
  bucketStatusSchema,
  restoredSchema,
  jobInfoSchema,
  connectSchema,
  containerProblems,
  connectedSchema,
  joinSchema,
  labelTemplateSchema,
  imageInspectionSchema,
  inspectImageSchema,
  logLineSchema,
  nodeFactSchema,
  observedRefsSchema,
  promoteTagSchema,
  redoSchema,
  renderedSchema,
  replicaSchema,
  rescanCompatSchema,
  resnapshotViewSchema,
  resolveResultSchema,
  retentionReportSchema,
  createSnapshotSchema,
  deliverSnapshotSchema,
  createTemplateSchema,
  lineageSchema,
  rollbackSchema,
  rollbackTagSchema,
  snapshotInfoSchema,
  snapshotOperationSchema,
  forkSandboxSchema,
  forkedSchema,
  pauseSandboxSchema,
  resumeSandboxSchema,
  startSandboxSchema,
  runSandboxSchema,
  runtimeRefSchema,
  sandboxRequestSchema,
  sandboxSchema,
  sandboxStatsSchema,
  sandboxTimeoutSchema,
  createVolumeSchema,
  volumeListSchema,
  volumeSchema,
  storageListSchema,
  refusedMessageSchema,
  swarmViewSchema,
  tagRecordSchema,
  templateInfoSchema,
  templateWhySchema,
  projectSchema,
  projectListSchema,
  createProjectSchema,
  changeProjectSchema,
  quotaStatusSchema,
  usageReportSchema,
} from "../../../domain/index.ts";
import { count } from "../kit/route.ts";

export const named = <T extends z.ZodType>(name: string, schema: T): T =>
  schema.clone().openapi(name);

export const CreateFromImage = named("CreateFromImageRequest", createFromImageSchema);
export const BuildTemplate = named("BuildTemplateRequest", buildTemplateSchema);
export const CommitTemplate = named("CommitTemplateRequest", commitTemplateSchema);
export const CreateTemplate = named("CreateTemplateRequest", createTemplateSchema);
export const RedoTemplate = named("RedoTemplateRequest", redoSchema);
/** Only new requests must obey these rules, because a stored request must always be readable. */
export const SandboxRequestBody = named(
  "SandboxRequest",
  sandboxRequestSchema.superRefine((request, context) => {
    for (const { pointer, detail } of containerProblems(request)) {
      context.addIssue({ code: "custom", path: pointer.split("/").slice(1), message: detail });
    }
  }),
);
export const RunSandbox = named("RunSandboxRequest", runSandboxSchema);
export const Template = named("Template", templateInfoSchema);
export const LabelTemplate = named("LabelTemplateRequest", labelTemplateSchema);
export const CreateVolume = named("CreateVolumeRequest", createVolumeSchema);
export const Volume = named("Volume", volumeSchema);
export const VolumeListed = named("VolumeList", volumeListSchema);
export const Tag = named("Tag", tagRecordSchema);
export const PromoteTag = named("PromoteTagRequest", promoteTagSchema);
export const RollbackTag = named("RollbackTagRequest", rollbackTagSchema);
export const Rendered = named("RenderedRequest", renderedSchema);
export const Replica = named("Replica", replicaSchema);
export const Job = named("Job", jobInfoSchema);
export const InspectImage = named("InspectImageRequest", inspectImageSchema);
export const ImageInspection = named("ImageInspection", imageInspectionSchema);
export const JobLogEntry = named("JobLogLine", logLineSchema);
export const Artifact = named("Artifact", artifactInfoSchema);
const spdxText = z.string();
/** The fields of an SPDX 2.3 document that a list of packages has. */
export const Packages = z
  .looseObject({
    spdxVersion: z.literal("SPDX-2.3"),
    SPDXID: spdxText,
    name: spdxText,
    documentNamespace: spdxText,
    comment: spdxText
      .optional()
      .openapi({ description: "says which packages could not be listed" }),
    creationInfo: z.looseObject({ created: spdxText, creators: z.array(spdxText) }),
    packages: z.array(
      z.looseObject({
        SPDXID: spdxText,
        name: spdxText,
        versionInfo: spdxText,
        sourceInfo: spdxText.optional().openapi({ description: "names the source package" }),
        externalRefs: z
          .array(z.looseObject({ referenceType: spdxText, referenceLocator: spdxText }))
          .optional(),
      }),
    ),
    relationships: z.array(z.looseObject({ relationshipType: spdxText })),
  })
  .openapi("Packages");
export const Resolved = named("ResolveResult", resolveResultSchema);
export const Sandbox = named("Sandbox", sandboxSchema);
export const StartSandbox = named("StartSandboxRequest", startSandboxSchema);
export const PauseSandbox = named("PauseSandboxRequest", pauseSandboxSchema);
export const ResumeSandbox = named("ResumeSandboxRequest", resumeSandboxSchema);
export const ForkSandbox = named("ForkSandboxRequest", forkSandboxSchema);
export const Forked = named("ForkedSandbox", forkedSchema);
export const Stats = named("SandboxStats", sandboxStatsSchema);
export const SandboxTimeout = named("SandboxTimeoutRequest", sandboxTimeoutSchema);
export const DeliverSnapshot = named("DeliverSnapshotRequest", deliverSnapshotSchema);
export const CreateSnapshot = named("CreateSnapshotRequest", createSnapshotSchema);
export const Rollback = named("RollbackRequest", rollbackSchema);
export const SnapshotView = named("Snapshot", snapshotInfoSchema);
export const Lineage = named("LineageEntry", lineageSchema);
export const SnapshotOperationView = named("SnapshotOperation", snapshotOperationSchema);
export const AcquireRef = named("AcquireRuntimeRefRequest", acquireRefSchema);
export const ObservedRefsBody = named("ObservedRuntimeRefs", observedRefsSchema);
export const RuntimeRefView = named("RuntimeRef", runtimeRefSchema);
/** Which base snapshots a node has concerns only the other nodes, and is no promise of the API. */
export const Node = named("Node", nodeFactSchema.omit({ base_snapshots: true }));
export const StorageStates = named("StorageList", storageListSchema);
export const ClusterState = named("Cluster", clusterViewSchema);
export const RefusedMessageView = named("RefusedMessage", refusedMessageSchema);
export const CreateJoinToken = named("CreateJoinTokenRequest", createTokenSchema);
export const CreatedJoinToken = named("CreatedJoinToken", createdTokenSchema);
export const CreateAccessToken = named("CreateAccessTokenRequest", createAccessTokenSchema);
export const CreatedAccessToken = named("CreatedAccessToken", createdAccessTokenSchema);
export const AccessTokens = named("AccessTokenList", accessTokenListSchema);
export const Project = named("Project", projectSchema);
export const Projects = named("ProjectList", projectListSchema);
export const ProjectQuota = named("ProjectQuota", quotaStatusSchema);
export const Usage = named("UsageReport", usageReportSchema);
export const CreateProject = named("CreateProjectRequest", createProjectSchema);
export const ChangeProject = named("ChangeProjectRequest", changeProjectSchema);
export const AuditTrailPage = named("AuditPage", auditPageSchema);
export const AuditTrailReport = named("AuditReport", auditReportSchema);
export const Join = named("JoinRequest", joinSchema);
export const Connect = named("ConnectRequest", connectSchema);
export const ConnectedMember = named("Connected", connectedSchema);
export const ArtifactWhyView = named("ArtifactWhy", artifactWhySchema);
export const TemplateWhyView = named("TemplateWhy", templateWhySchema);
export const GcReportView = named("GcReport", gcReportSchema);
export const BuildCacheView = named("BuildCache", buildCacheSchema);
export const Prune = named("PruneRequest", pruneRequestSchema);
export const PruneReportView = named("PruneReport", pruneReportSchema);
export const RetentionReportView = named("RetentionReport", retentionReportSchema);
export const CompatMatrix = named("CompatMatrix", compatMatrixSchema);
export const CompatPreviewView = named("CompatPreview", compatPreviewSchema);
export const RescanCompat = named("RescanCompatRequest", rescanCompatSchema);
export const CompatScanView = named("CompatScan", compatScanSchema);
export const ResnapshotState = named("Resnapshot", resnapshotViewSchema);
export const AdoptedCompatView = named("AdoptedCompat", adoptedCompatSchema);
export const ImportedView = named("Imported", importedSchema);
export const BucketView = named("Bucket", bucketStatusSchema);
export const RestoredView = named("Restored", restoredSchema);
export const RestoreProgressView = named("RestoreProgress", restoreProgressSchema);
export const Swarm = named("Swarm", swarmViewSchema);

export const Problem = z
  .looseObject({
    type: z.string(),
    title: z.string(),
    status: z.number().int(),
    detail: z.string(),
    code: z.string(),
    retryable: z.boolean(),
    instance: z.string().optional().describe("the request id"),
    errors: z
      .array(z.object({ pointer: z.string(), detail: z.string() }))
      .optional()
      .describe("the invalid fields; pointer is an RFC 6901 JSON pointer"),
  })
  .openapi("Problem");

export const pageSchema = (item: z.ZodType) =>
  z.object({ items: z.array(item), next_token: z.string().optional() });

export const listSchema = (item: z.ZodType) => z.object({ items: z.array(item) });

/** A status to filter by, in any case. The query rejects any other. */
export const statusQuery = (known: readonly string[]) =>
  z
    .string()
    .max(64)
    .describe(`one of ${known.join(", ")}`);

/** `limit` and `next_token`, for every paginated list. */
export const pageQuery = {
  limit: count(1, LIMITS.pageMax).optional(),
  next_token: z.string().min(1).max(1_024).optional(),
};
