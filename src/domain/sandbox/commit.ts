/**
 * Commit: a running sandbox becomes a template. Its own node freezes it and publishes
 * what it froze; from then on the template's leader carries the job like any other's.
 */
import { z } from "zod";
import { sortKeys } from "../records/artifact.ts";
import { ANNOTATIONS } from "../template/create-request.ts";
import { AppError } from "../base/errors.ts";
import { labelProblems } from "../base/labels.ts";
import { containerProblems } from "../template/prepared.ts";
import { assertNoProblems } from "../base/request-rules.ts";
import type { JobRecord } from "../records/job-schema.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import {
  createFromImageSchema,
  sandboxRequestSchema,
  type SandboxRequest,
} from "../records/request-schema.ts";
import { isSnapshotJob } from "./snapshot.ts";

const { display_name, labels, distribution_scope } = createFromImageSchema.shape;

export const commitTemplateSchema = z.strictObject({
  /** A second request with the same id and content is answered with the same job. */
  request_id: z.string().trim().min(1, "requestID is required").max(256).optional(),
  sandbox_id: z.string().trim().min(1, "must not be blank").max(256),
  display_name,
  labels,
  distribution_scope,
  create_request: sandboxRequestSchema
    .optional()
    .describe("what its sandboxes are started with, over what this one was started with"),
  wait: z.boolean().optional().describe("accepted and ignored: waiting is the client's poll"),
});
export type CommitTemplateRequest = z.infer<typeof commitTemplateSchema>;

/** @throws AppError invalid_request for labels, variables or sizes that a template cannot have */
export const assertCommit = (request: CommitTemplateRequest): void =>
  assertNoProblems([
    ...labelProblems(request.labels),
    ...containerProblems(request.create_request ?? {}).map(({ pointer, detail }) => ({
      pointer: `/create_request${pointer}`,
      detail,
    })),
  ]);

/** As it is stored and compared: nothing that is made up for each request is in it. */
export function storedCommit(request: CommitTemplateRequest): CommitTemplateRequest {
  const { request_id: _id, wait: _wait, ...stored } = request;
  const own = { ...stored.create_request };
  delete own.request_id;
  return sortKeys({
    ...stored,
    ...(stored.create_request === undefined ? {} : { create_request: own }),
  }) as CommitTemplateRequest;
}

/** Returns the request of a commit job. @throws ZodError for other jobs */
export const commitOf = (job: JobRecord): CommitTemplateRequest =>
  commitTemplateSchema.parse(job.commit);

/** Everything of the sandbox is published: the rest is as with any template. */
export const isCommitFrozen = (job: JobRecord): boolean =>
  job.operation === "COMMIT" && job.artifact_status === "READY";

/** Carried out by the sandbox's own node. */
export const isSandboxJob = (job: JobRecord): boolean =>
  isSnapshotJob(job) || (job.operation === "COMMIT" && !isCommitFrozen(job));

/** Carried out by whoever leads the template. */
export const isTemplateJob = (job: JobRecord): boolean =>
  ["CREATE", "REDO", "IMPORT", "BUILD"].includes(job.operation) || isCommitFrozen(job);

/**
 * The job of an earlier request with the same id stands for this one as well.
 * @throws AppError request_id_conflict when that asked for something else
 */
export function assertSameCommit(earlier: JobRecord, wanted: JobRecord): void {
  if (JSON.stringify(earlier.commit) === JSON.stringify(wanted.commit)) return;
  throw new AppError(
    "request_id_conflict",
    `request id ${JSON.stringify(wanted.request_id)} was used before, for another request`,
    { meta: { job_id: earlier.job_id, operation: earlier.operation } },
  );
}

/**
 * Returns the create request of the template's sandboxes, without the artifact, which is unknown.
 */
export function committedSpec(spec: SandboxRequest, templateId: string): SandboxRequest {
  const {
    request_id: _request,
    preferred_node_id: _node,
    distribution_scope: _scope,
    ...kept
  } = structuredClone(spec);
  const annotations = { ...kept.annotations, [ANNOTATIONS.templateId]: templateId };
  return { ...kept, template_id: templateId, annotations };
}

/** The same with the artifact in every place that names one. */
export function withArtifact(
  spec: SandboxRequest,
  artifact: Pick<
    ArtifactRecord,
    "artifact_id" | "digest" | "ext4_size_bytes" | "template_spec_fingerprint"
  >,
): SandboxRequest {
  const named = {
    [ANNOTATIONS.artifactId]: artifact.artifact_id,
    [ANNOTATIONS.fingerprint]: artifact.template_spec_fingerprint,
  };
  const image = {
    ...named,
    [ANNOTATIONS.artifactDigest]: artifact.digest,
    [ANNOTATIONS.artifactSize]: String(artifact.ext4_size_bytes),
  };
  const containers = spec.containers?.map((container) =>
    container?.image === undefined
      ? container
      : {
          ...container,
          image: {
            ...container.image,
            image: artifact.artifact_id,
            annotations: { ...container.image.annotations, ...image },
          },
        },
  );
  return {
    ...spec,
    annotations: { ...spec.annotations, ...named },
    ...(containers === undefined ? {} : { containers }),
  };
}
