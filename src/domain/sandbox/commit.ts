/**
 * Commit: a running sandbox becomes a template. The sandbox's node freezes it and publishes the
 * files; from then on the template's leader runs the job like any other.
 */
import { z } from "zod";
import { sortKeys } from "../records/artifact.ts";
import { ANNOTATIONS } from "../template/create-request.ts";
import { tagProblems } from "../build/build-request.ts";
import { buildTemplateSchema } from "../build/build-steps.ts";
import { AppError } from "../base/errors.ts";
import { labelProblems } from "../base/labels.ts";
import { withoutFields } from "../base/fields.ts";
import { ignoredSettingProblems } from "../template/ignored-settings.ts";
import { networkProblems } from "../guest/egress/network-rules.ts";
import { copiesProblems, instanceTypeProblems } from "../template/normalize.ts";
import { containerProblems } from "../template/prepared.ts";
import type { JobRecord } from "../records/job-schema.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import { templateEgressProblems } from "../guest/egress/egress.ts";
import {
  STORAGE_FIELDS,
  createFromImageSchema,
  storageRequestSchema,
  sandboxRequestSchema,
  type SandboxRequest,
} from "../records/request-schema.ts";
import { isSnapshotJob } from "./snapshot.ts";
import { assertNoProblems } from "../base/field-problems.ts";

const { display_name, labels, distribution_scope } = createFromImageSchema.shape;

export const commitTemplateSchema = z.strictObject({
  /** A second request with the same id and content gets the same job. */
  request_id: z.string().trim().min(1, "must not be blank").max(256).optional(),
  sandbox_id: z.string().trim().min(1, "must not be blank").max(256),
  display_name,
  tags: buildTemplateSchema.shape.tags,
  labels,
  distribution_scope,
  mode: z
    .enum(["full", "filesystem"])
    .optional()
    .describe(
      "filesystem saves only the root disk, without memory, and so also works for a sandbox " +
        "with volumes",
    ),
  ...storageRequestSchema.shape,
  on_demand: storageRequestSchema.shape.on_demand.describe(
    "needs the mode filesystem; in that mode, the default is the setting of the sandbox's " +
      "template",
  ),
  create_request: sandboxRequestSchema
    .optional()
    .describe(
      "create request for the new template's sandboxes; overrides the request of the committed " +
        "sandbox",
    ),
  wait: z.boolean().optional().describe("accepted and ignored: clients poll the job instead"),
});
export type CommitTemplateRequest = z.infer<typeof commitTemplateSchema>;

/** The sandbox's own rules may deny everything else, so a domain is no mistake. */
const ruleProblems = ({ cube_network_config }: SandboxRequest) =>
  networkProblems({ ...cube_network_config, allow_internet_access: false });

/** @throws AppError invalid_request for labels, variables or sizes that a template cannot have */
export const assertCommit = (request: CommitTemplateRequest): void =>
  assertNoProblems([
    ...labelProblems(request.labels),
    ...tagProblems(request.tags),
    // Without the memory, `on_demand` may come from the sandbox's template, which the job reads.
    ...copiesProblems({ on_demand: request.mode === "filesystem", ...request }),
    ...(request.on_demand === true && request.mode !== "filesystem"
      ? [{ pointer: "/on_demand", detail: "is only for a commit without memory" }]
      : []),
    ...[
      containerProblems,
      templateEgressProblems,
      ignoredSettingProblems,
      ruleProblems,
      instanceTypeProblems,
    ]
      .flatMap((find) => find(request.create_request ?? {}))
      .map(({ pointer, detail }) => ({
        pointer: `/create_request${pointer}`,
        detail,
      })),
  ]);

/**
 * Returns the form that is stored and compared: without request ids and `wait`. The mode and the
 * options for storage are fields of the job.
 */
export function storedCommit(request: CommitTemplateRequest): CommitTemplateRequest {
  const { request_id: _id, wait: _wait, mode: _mode, ...others } = request;
  const stored = withoutFields(others, ...STORAGE_FIELDS);
  const own = { ...stored.create_request };
  delete own.request_id;
  return sortKeys({
    ...stored,
    ...(stored.create_request === undefined ? {} : { create_request: own }),
  }) as CommitTemplateRequest;
}

/** Returns the request of a commit job. @throws ZodError for other jobs */
export const parseCommitRequest = (job: JobRecord): CommitTemplateRequest =>
  commitTemplateSchema.parse(job.commit);

/**
 * Reports whether the sandbox's files are published. The job then continues like any template job.
 */
export const isCommitFrozen = (job: JobRecord): boolean =>
  job.operation === "COMMIT" && job.artifact_status === "READY";

/** Reports whether the sandbox's own node runs the job. */
export const isSandboxJob = (job: JobRecord): boolean =>
  isSnapshotJob(job) || (job.operation === "COMMIT" && !isCommitFrozen(job));

/** Reports whether the template's leader runs the job. */
export const isTemplateJob = (job: JobRecord): boolean =>
  ["CREATE", "REDO", "IMPORT", "BUILD"].includes(job.operation) || isCommitFrozen(job);

/**
 * Checks that a repeated request id comes with the same request, so that the earlier job can be
 * returned.
 * @throws AppError request_id_conflict when the earlier request was different
 */
export function assertSameCommit(earlier: JobRecord, wanted: JobRecord): void {
  const describe = ({ snapshot_mode, commit_storage, commit }: JobRecord) =>
    JSON.stringify([snapshot_mode, sortKeys(commit_storage ?? {}), commit]);
  if (describe(earlier) === describe(wanted)) return;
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

/** A job's warning has a limited length. */
const MAX_NAMED_VARIABLES = 10;
const MAX_NAME_LENGTH = 128;

/**
 * Warns of the variables that a commit stores besides the known ones, because their values may be
 * credentials. Blank if there are none.
 * @param known `NAME=value`
 */
export function describeStoredVariables(request: SandboxRequest, known: readonly string[]): string {
  const added = (request.containers?.[0]?.envs ?? []).filter(
    ({ key, value }) => !known.includes(`${key}=${value}`),
  );
  const names = [...new Set(added.map(({ key }) => key.slice(0, MAX_NAME_LENGTH)))];
  if (names.length === 0) return "";
  const more = names.length - MAX_NAMED_VARIABLES;
  const list =
    names.slice(0, MAX_NAMED_VARIABLES).join(", ") + (more > 0 ? ` and ${more} more` : "");
  return `the template stores the values of these variables, and each of its sandboxes can read them: ${list}`;
}

/** Returns the create request with this artifact in every field that names an artifact. */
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
