/**
 * Hands a root filesystem and its request to the daemon as a bundle, which it verifies and stores
 * like any other.
 */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { Readable } from "node:stream";
import {
  ANNOTATIONS,
  toArtifactId,
  BUNDLE_FORMAT,
  BUNDLE_VERSION,
  prepareRequest,
  ROOTFS_FILE,
  type BundleManifest,
  type FileManifest,
  type Imported,
  type SandboxRequest,
} from "../../domain/index.ts";
import type { Signer } from "../../gossip/index.ts";
import { signedBytes } from "../../daemon/control/bundles/exports.ts";
import { storedBytes } from "../../daemon/control/bundles/format.ts";
import { writeBundle } from "../../daemon/control/bundles/write.ts";
import { realRandom } from "../../system/random.ts";
import { verifyImage } from "../../images/ext4/verify.ts";
import type { Client } from "../../client/api/client.ts";
import { readArtifact, toSandboxRequest, type OldRequest, type OwnArtifact } from "./request.ts";
import { readExt4 } from "./rootfs.ts";
import type { OldArtifact, OldTemplate } from "./service.ts";

export interface Deps {
  readonly old: OldTemplate;
  readonly request: OldRequest;
  readonly artifact: OldArtifact | undefined;
  /** The template's id and name in this cluster. */
  readonly templateId: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
}

export interface UploadOptions {
  readonly client: Client;
  readonly signer: Signer;
  /** Address of the service, for the job's log. */
  readonly from: string;
  readonly nodes: readonly string[] | undefined;
  readonly now: string;
  readonly signal: AbortSignal;
}

const parseDate = (text: string, now: string): string =>
  Number.isNaN(Date.parse(text)) ? now : new Date(text).toISOString();

/** The id depends only on the content, because the service may build an artifact's file again. */
function artifactFrom({ digest, manifest }: FileManifest): OwnArtifact {
  const fingerprint = createHash("sha256").update(`cubesandbox ${digest}`).digest("hex");
  const id = toArtifactId(fingerprint);
  return { id, digest, fingerprint, sizeBytes: manifest.sizeBytes };
}

/** CubeSandbox does not keep the image's configuration, so derive it from the container. */
function toImageConfig({ containers }: SandboxRequest): BundleManifest["artifact"]["image_config"] {
  const container = containers?.[0] ?? {};
  const user = container.security_context?.["user"];
  return {
    architecture: "amd64",
    os: "linux",
    exposed_ports: [],
    labels: {},
    entrypoint: container.command ?? [],
    cmd: container.args ?? [],
    env: (container.envs ?? []).map(({ key, value }) => `${key}=${value}`),
    working_dir: container.working_dir ?? "",
    user: typeof user === "string" ? user : "",
  };
}

function buildManifest(
  { old, request, artifact, templateId, name, labels }: Deps,
  file: FileManifest,
  entries: number,
  { signer, from, now }: UploadOptions,
): BundleManifest {
  const own = artifactFrom(file);
  const requested = toSandboxRequest(request, templateId, own);
  const prepared = prepareRequest(
    { ...requested, labels: { ...requested.labels, ...labels } },
    realRandom,
  );
  const stored_bytes = storedBytes(file.manifest);
  const made = parseDate(old.created_at, now);
  return {
    format: BUNDLE_FORMAT,
    version: BUNDLE_VERSION,
    kind: "template",
    created_at: now,
    creator: {
      node_id: `CubeSandbox at ${from}`.slice(0, 256),
      cluster_id: "",
      key: signer.key,
      program: "templatecenter",
    },
    template: {
      template_id: templateId,
      instance_type: prepared.request.instance_type ?? "cubebox",
      version: prepared.request.annotations?.[ANNOTATIONS.templateVersion] ?? "v2",
      kind: "template",
      ...(name === "" ? {} : { display_name: name }),
      labels: prepared.request.labels ?? {},
      image_info: old.image_info,
      request: prepared.request,
      created_at: made,
    },
    artifact: {
      artifact_id: own.id,
      template_spec_fingerprint: own.fingerprint,
      build_key: `cubesandbox:${file.digest}`,
      source_image_ref: artifact?.source_image_ref || old.image_info,
      source_image_digest: (artifact?.source_image_digest ?? "").split("@").at(-1) ?? "",
      digest: file.digest,
      ext4_size_bytes: own.sizeBytes,
      data_bytes: stored_bytes,
      entries,
      writable_layer_size: readArtifact(request).writableLayerSize,
      image_config: toImageConfig(prepared.request),
      cube_egress_ca_baked: old.cube_egress_ca_baked ?? false,
      cube_egress_ca_fingerprint: old.cube_egress_ca_fingerprint,
      cube_egress_ca_targets_written: old.cube_egress_ca_targets_written,
      created_at: made,
    },
    compat: {},
    files: [{ name: ROOTFS_FILE, digest: file.digest, size_bytes: own.sizeBytes, stored_bytes }],
  };
}

/** @throws AppError invalid_request for a request that is not valid here, and those of an import */
export async function uploadTemplate(
  path: string,
  deps: Deps,
  options: UploadOptions,
): Promise<Imported> {
  const { client, signer, nodes, signal } = options;
  const [file, { entries }] = [
    await verifyImage(path, undefined, { signal }),
    await readExt4(path),
  ];
  const manifest = buildManifest(deps, file, entries, options);
  const handle = await open(path, "r");
  try {
    const body = writeBundle({
      manifest,
      contents: [{ file: handle, manifest: file.manifest }],
      sign: (bytes) => signer.sign(signedBytes(bytes)),
      signal,
    });
    return await client.call("POST /v1/import", {
      query: { trust: signer.key, distribution_scope: nodes?.join(",") },
      stream: Readable.from(body),
      headers: { "content-type": "application/x-tar" },
      signal,
      silenceMs: 0,
    });
  } finally {
    await handle.close();
  }
}
