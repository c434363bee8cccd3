/**
 * Names the artifact of a request. Each format has its own ids and build keys, so that an id means
 * the same bytes in every cluster and release.
 */
import { hash } from "node:crypto";
import {
  ARTIFACTS_BY_BUILD_KEY,
  PART_KEY_CHARACTERS,
  fingerprintInput,
  parseSizeBytes,
  qualifiedName,
  toArtifactId,
  type ArtifactRecord,
  type CreateFromImageRequest,
  type JobRecord,
  type Owned,
  type RootfsFormat,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

export interface ArtifactSpec {
  readonly artifactId: string;
  readonly fingerprint: string;
  readonly buildKey: string;
  readonly format: RootfsFormat;
  /** Its conversion continues only from layers of this project. */
  readonly project: string | undefined;
}

/** Usually a job. The artifacts that it or its template names keep their format. */
export type SpecOwner = Owned &
  Partial<Pick<JobRecord, "template_id" | "artifact_id" | "artifact_ids">>;

export interface SpecDeps {
  readonly records: Pick<Records, "get" | "index">;
  readonly conversions?: { readonly isEnabled: boolean } | undefined;
}

interface SpecInput {
  readonly imageDigest: string;
  readonly request: CreateFromImageRequest;
  readonly injection: { readonly caFingerprint: string; readonly envdSha256: string };
  readonly owner: SpecOwner | undefined;
}

const BYTES_VERSION = 2;

/** The guest can write this much. */
export const freeBytes = (request: CreateFromImageRequest): number =>
  parseSizeBytes(request.writable_layer_size) ?? 0;

function toSpec(
  { imageDigest, request, injection, owner }: SpecInput,
  format: RootfsFormat,
): ArtifactSpec {
  const project = owner?.project;
  const { caFingerprint, envdSha256 } = injection;
  const suffix = format === 1 ? "" : ` format ${format}`;
  const toKey = (text: string) => hash("sha256", qualifiedName(project, text + suffix));
  const fingerprint = toKey(
    fingerprintInput({
      source_image_digest: imageDigest,
      writable_layer_size: request.writable_layer_size,
      exposed_ports: request.exposed_ports ?? [],
      instance_type: request.instance_type ?? "cubebox",
      network_type: request.network_type ?? "tap",
      container_overrides: request.container_overrides,
      cube_egress_ca_fingerprint: caFingerprint,
      envd_binary_sha256: envdSha256,
    }),
  );
  const bytes = [BYTES_VERSION, imageDigest, caFingerprint, envdSha256, freeBytes(request)];
  const buildKey = toKey(JSON.stringify(bytes));
  return { artifactId: toArtifactId(fingerprint), fingerprint, buildKey, format, project };
}

/** A built image lists its base's build key among its parts. */
const isMadeFrom = ({ build_key, parts = [] }: ArtifactRecord, { buildKey }: ArtifactSpec) =>
  build_key === buildKey || parts.some(({ key }) => key === buildKey.slice(0, PART_KEY_CHARACTERS));

/** Only an on-demand image of which the cluster has no record gets format 2. */
export function chooseSpec({ records, conversions }: SpecDeps, input: SpecInput): ArtifactSpec {
  const { owner, request } = input;
  const specs = [toSpec(input, 1), toSpec(input, 2)] as const;
  const recordedId = records.get("template", owner?.template_id ?? "")?.artifact_id;
  for (const id of [recordedId, owner?.artifact_id, ...(owner?.artifact_ids ?? [])]) {
    const artifact = records.get("artifact", id ?? "");
    const named = specs.find(
      (spec) => spec.artifactId === id || (artifact !== undefined && isMadeFrom(artifact, spec)),
    );
    if (named !== undefined) return named;
  }
  const known = specs.find(({ artifactId }) => records.get("artifact", artifactId) !== undefined);
  if (known !== undefined) return known;
  if (conversions?.isEnabled !== true) return specs[0];
  const equal = specs.find(
    ({ buildKey }) => records.index(ARTIFACTS_BY_BUILD_KEY).count(buildKey) > 0,
  );
  if (equal !== undefined) return equal;
  return request.on_demand === true && recordedId === undefined ? specs[1] : specs[0];
}
