/** Exports templates and snapshots from this node's files. */
import { open } from "node:fs/promises";
import {
  AppError,
  BUNDLE_FORMAT,
  BUNDLE_SIGNED_PREFIX,
  BUNDLE_VERSION,
  ROOTFS_FILE,
  areAllUpgraded,
  assertExportable,
  portableArtifact,
  portableTemplate,
  timestampNow,
  toSentDescription,
  type ArtifactRecord,
  type CheckpointFiles,
  type SandboxFile,
  type BundleFile,
  type BundleManifest,
  type DriverSnapshot,
  type RuntimeDriver,
  type TemplateRecord,
  type ExportParts,
} from "../../../domain/index.ts";
import { withTemplateLabels } from "../../../migrations/records/purposes.ts";
import type { Signer } from "../../../gossip/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { createLocalParts } from "./export-parts.ts";
import { storedBytes } from "./format.ts";
import { writeBundle, type BundleContent } from "./write.ts";

export interface StoredFileDeps {
  readonly checkpointFiles: Pick<CheckpointFiles, "manifest" | "verify">;
}

export interface OpenOptions {
  readonly signal?: AbortSignal | undefined;
  /** Lists the layers of a snapshot, if its driver has layers. The result is for a backup only. */
  readonly isLayered?: boolean;
}

export interface ExportDeps
  extends
    StoredFileDeps,
    NodeDeps<"clock" | "catalog" | "records" | "facts" | "store" | "members" | "nodes"> {
  readonly driver: RuntimeDriver;
  readonly imageSupply: Pick<ImageSupply, "ensure">;
  readonly replicas: { snapshot(templateId: string): DriverSnapshot | undefined };
  /** Signs with this node's key. @throws AppError identity_copied */
  readonly signer: () => Promise<Signer>;
  /** Opens an image that this node's guests read from other nodes. Undefined for other images. */
  readonly openCached: (
    artifact: ArtifactRecord,
    signal: AbortSignal | undefined,
  ) => Promise<BundleContent | undefined>;
  /** Version of this program. */
  readonly version: string;
}

export interface Export {
  readonly manifest: BundleManifest;
  /** Read it to the end or return it, because it keeps files open. */
  readonly body: AsyncIterableIterator<Uint8Array>;
  /** An alternative to reading the body, until that is returned. */
  readonly parts: ExportParts;
}

export const signedBytes = (manifest: Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.from(BUNDLE_SIGNED_PREFIX), manifest]);

export interface Opened extends BundleContent {
  readonly part: BundleFile;
}

export async function openContent(
  name: string,
  source: { path: string; digest: string; manifest: BundleContent["manifest"] },
  openFile = (): Promise<BundleContent["file"]> => open(source.path, "r"),
): Promise<Opened> {
  const { digest, manifest } = source;
  // The open file stays readable even if it is removed from now on.
  const file = await openFile().catch((cause: unknown) => {
    throw new AppError("artifact_source_missing", `the file of ${name} is gone`, { cause });
  });
  return describeContent(name, digest, { file, manifest });
}

function describeContent(name: string, digest: string, { file, manifest }: BundleContent): Opened {
  const part = {
    name,
    digest,
    size_bytes: manifest.sizeBytes,
    stored_bytes: storedBytes(manifest),
  };
  return { file, manifest, part };
}

/**
 * Opens a file as the driver stores it. A damaged layer is found here, because it would later break
 * off the whole stream.
 * @throws AppError artifact_corrupt, artifact_source_missing
 */
export async function openStoredFile(
  { checkpointFiles }: StoredFileDeps,
  { name, path, digest }: SandboxFile,
  signal = new AbortController().signal,
): Promise<Opened> {
  if (digest !== undefined && !(await checkpointFiles.verify({ path, digest }, { signal })))
    throw new AppError("artifact_corrupt", `its file ${name} is damaged`);
  // Without the driver's size of chunks, because a backup has only one size.
  return openContent(name, {
    path,
    ...(await checkpointFiles.manifest({ path, digest }, { signal })),
  });
}

/** Undefined unless this node has the whole image intact. Pulls a dropped image first. */
export async function openHeldImage(
  { store, imageSupply }: Pick<ExportDeps, "store" | "imageSupply">,
  { artifact_id: id, digest }: ArtifactRecord,
  signal: AbortSignal | undefined,
): Promise<Opened | undefined> {
  await imageSupply.ensure(id, { signal });
  const held = store.find(id);
  if (held?.digest !== digest || store.isSuspect(digest)) return undefined;
  const manifest = await store.manifest(digest);
  const packed = held.isPacked === true ? store.packed : undefined;
  return openContent(ROOTFS_FILE, { ...held, manifest }, packed && (() => packed.open(digest)));
}

/** Closes the files when the reader finishes or gives up, even before its first byte. */
export function closing(
  body: AsyncGenerator<Uint8Array>,
  files: readonly Pick<BundleContent["file"], "close">[],
): AsyncIterableIterator<Uint8Array> {
  let closed: Promise<unknown> | undefined;
  const close = () => (closed ??= Promise.all(files.map((file) => file.close())));
  return {
    async next() {
      try {
        const next = await body.next();
        if (next.done === true) await close();
        return next;
      } catch (error) {
        await close();
        throw error;
      }
    },
    async return() {
      const done = await body.return(undefined);
      await close();
      return done;
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

export function createExports(deps: ExportDeps) {
  const { catalog, records, facts, store, clock } = deps;

  const elsewhere = (holders: readonly string[]): string =>
    holders.length === 0 ? "no node has it" : `export it on ${[...holders].sort().join(" or ")}`;

  const requireArtifact = (record: TemplateRecord): ArtifactRecord => {
    const id = record.artifact_id ?? "";
    const artifact = records.get("artifact", id);
    if (artifact?.status !== "READY") {
      throw new AppError("artifact_not_ready", `the root filesystem ${id} is not READY`);
    }
    return artifact;
  };
  const openImage = async (
    { kind }: TemplateRecord,
    artifact: ArtifactRecord,
    signal: AbortSignal | undefined,
  ): Promise<Opened> => {
    const { artifact_id: id, digest } = artifact;
    const held = await openHeldImage(deps, artifact, signal);
    if (held !== undefined) return held;
    // No holder of the image has the files of a snapshot that was taken on another node.
    const cached = kind === "snapshot" ? await deps.openCached(artifact, signal) : undefined;
    if (cached !== undefined) return describeContent(ROOTFS_FILE, digest, cached);
    const holders = [...catalog.list("holding", { id })]
      .filter(({ value }) => value?.complete === true)
      .map(({ owner }) => owner)
      .filter((node) => node !== facts.nodeId);
    const state = store.find(id)?.digest === digest ? "damaged" : "not";
    throw new AppError(
      "artifact_source_missing",
      `the root filesystem ${id} is ${state} on this node: ${elsewhere(holders)}`,
      { meta: { holders } },
    );
  };
  /** Opens the files of a snapshot on this node, as the driver describes them. */
  const exportSnapshotFiles = async (id: string, { signal, isLayered }: OpenOptions) => {
    const snapshot = deps.replicas.snapshot(id);
    if (snapshot === undefined) {
      const ready = [...catalog.list("replica", { id })]
        .filter(({ value }) => value?.status === "READY")
        .map(({ owner }) => owner)
        .filter((node) => node !== facts.nodeId);
      throw new AppError(
        "template_has_no_ready_replica",
        `the files of ${id} are not on this node: ${elsewhere(ready)}`,
        { meta: { holders: ready } },
      );
    }
    const { driver } = snapshot;
    const layered =
      isLayered === true ? await deps.driver.layers?.exportSnapshot(snapshot) : undefined;
    if (layered !== undefined) {
      const opens = layered.files.map((file) => () => openStoredFile(deps, file, signal));
      return { driver, description: layered.description, opens, release: undefined };
    }
    const { description, files, release } = await deps.driver.exportSnapshot(
      snapshot,
      signal && { signal },
    );
    const opens = files.map((file) => () => openContent(file.name, file));
    return { driver, description, opens, release };
  };
  const replicaVersions = (id: string): BundleManifest["compat"] => {
    const own = facts.get("replica", id);
    const {
      guest_image_version = "",
      agent_version = "",
      kernel_version = "",
      versions_extra = {},
    } = own ?? {};
    return { guest_image_version, agent_version, kernel_version, versions_extra };
  };

  return {
    /**
     * @throws AppError wrong_status, artifact_not_ready, artifact_source_missing,
     * template_has_no_ready_replica; the last two name the nodes that have the files
     */
    async open(record: TemplateRecord, options: OpenOptions = {}): Promise<Export> {
      const { signal } = options;
      const { template_id: id, kind } = record;
      assertExportable(record, records.get("artifact", record.artifact_id ?? ""));
      const artifact = requireArtifact(record);
      const signer = await deps.signer();
      const snapshot = kind === "snapshot" ? await exportSnapshotFiles(id, options) : undefined;
      const opened: Opened[] = [];
      try {
        opened.push(await openImage(record, artifact, signal));
        for (const openFile of snapshot?.opens ?? []) opened.push(await openFile());
      } catch (error) {
        await Promise.all(opened.map(({ file }) => file.close()));
        throw error;
      } finally {
        await snapshot?.release?.();
      }
      const madeFor = records.get("template", record.variant_of ?? "") ?? record;
      const manifest: BundleManifest = {
        format: BUNDLE_FORMAT,
        version: BUNDLE_VERSION,
        kind,
        created_at: timestampNow(clock),
        creator: {
          node_id: facts.nodeId,
          cluster_id: deps.members.config()?.cluster_id ?? "",
          key: signer.key,
          program: `templatecenter ${deps.version}`,
        },
        template: portableTemplate(withTemplateLabels(record, madeFor)),
        artifact: portableArtifact(artifact),
        compat: replicaVersions(id),
        ...(snapshot === undefined
          ? {}
          : {
              snapshot: {
                driver: snapshot.driver,
                description: toSentDescription(
                  snapshot.description,
                  areAllUpgraded(deps.members, deps.nodes),
                ),
              },
            }),
        files: opened.map(({ part }) => part),
      };
      const body = writeBundle({
        manifest,
        contents: opened,
        sign: (text) => signer.sign(signedBytes(text)),
        ...(signal === undefined ? {} : { signal }),
      });
      return {
        manifest,
        parts: createLocalParts(opened),
        body: closing(
          body,
          opened.map(({ file }) => file),
        ),
      };
    },
  };
}

export type Exports = ReturnType<typeof createExports>;
