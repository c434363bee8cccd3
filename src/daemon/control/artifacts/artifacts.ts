/**
 * Finds, shares or builds root filesystem artifacts. The bytes depend only on the build key (image
 * digest and injected files), so artifacts whose specs differ only in ports or commands share one
 * file. The artifact's id depends on the whole spec.
 */
import {
  ARTIFACTS_BY_BUILD_KEY,
  AppError,
  isRegistryImage,
  KeyedLock,
  LIMITS,
  artifactMachine,
  errorText,
  isAppError,
  timestampNow,
  type ArtifactRecord,
  type InjectInputs,
  type CreateFromImageRequest,
  type Folders,
  type Holding,
  type ResolvedImage,
  type RootfsBuildProgress,
  type RootfsBuilder,
  type JobWait,
  type Waiter,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { chooseSpec, freeBytes, type ArtifactSpec, type SpecOwner } from "./artifact-spec.ts";
import type { Builder } from "./builder.ts";
import type { Reservation } from "../disk/space.ts";
import type { Cleanup, ReleaseOptions } from "./cleanup.ts";
import { encodePackages } from "./package-lists.ts";
import { trackWrites, type Conversion } from "./conversion.ts";
import type { PackedConversions } from "./packed-conversions.ts";
import { describeOrigin, type Provenances } from "./provenance.ts";
import { createRecovery } from "./recovery.ts";

export type { ArtifactSpec };

export interface InjectionPlan {
  readonly inputs: InjectInputs;
  /** Hex SHA-256 of the CA's DER; blank if none is injected. */
  readonly caFingerprint: string;
  /** Hex SHA-256 of the agent; blank if none is injected. */
  readonly envdSha256: string;
}

export interface EnsureHooks {
  readonly builder: Builder;
  readonly signal: AbortSignal;
  readonly waiter?: Waiter;
  readonly onProgress: (progress: RootfsBuildProgress) => void;
  readonly onLog: (message: string) => void;
}

/** A READY artifact, and what it was converted from. */
interface Reconversion {
  readonly artifact: ArtifactRecord;
  readonly spec: ArtifactSpec;
  readonly image: ResolvedImage;
  readonly request: CreateFromImageRequest;
  readonly injection: InjectionPlan;
}

type ConversionHooks = Omit<EnsureHooks, "builder">;

/**
 * Finds and builds artifacts. A BUILDING record names the node and the leadership that build it.
 */
export interface Artifacts {
  resolveSpec(
    image: Pick<ResolvedImage, "digest">,
    request: CreateFromImageRequest,
    injection: InjectionPlan,
    /** A project reuses only its own artifacts: knowing a manifest must not give its layers. */
    owner?: SpecOwner,
  ): ArtifactSpec;
  /**
   * Returns the READY artifact of a spec, with a file on this node or on another one that is up.
   * `fresh` is true if this call built it. Waits while another node builds it.
   */
  ensure(
    spec: ArtifactSpec,
    image: ResolvedImage,
    request: CreateFromImageRequest,
    injection: InjectionPlan,
    hooks: EnsureHooks,
  ): Promise<{ artifact: ArtifactRecord; fresh: boolean }>;
  /**
   * Makes this node hold a dropped or damaged artifact. Its record stays READY, so that a failure
   * loses nothing.
   * @throws AppError artifact_source_missing if the conversion gives other bytes
   */
  convertAgain(subject: Reconversion, hooks: ConversionHooks): Promise<void>;
  /** Reports whether the artifact is READY and this node or another one that is up has the file. */
  isAvailable(artifact: ArtifactRecord | undefined): boolean;
  /** Releases an artifact that nothing refers to, at once or after the grace period. */
  release(artifactId: string, options?: ReleaseOptions): Promise<void>;
  /**
   * Repairs records and holdings from the files on the disk. Call it at the start and when records
   * can be written again. This node's unfinished builds become FAILED, and files of deleted
   * artifacts are removed. Errors of the disk are logged, and the next call tries again.
   * @throws AppError no_quorum
   */
  recover(): Promise<void>;
}

export interface ArtifactDeps extends NodeDeps<
  "clock" | "random" | "log" | "catalog" | "records" | "facts" | "store" | "nodes"
> {
  readonly folders: Pick<Folders, "remove">;
  readonly builder: RootfsBuilder;
  /** Absent where there is no chunk store. */
  readonly conversions?: Pick<PackedConversions, "isEnabled" | "convert"> | undefined;
  readonly cleanup: Pick<Cleanup, "release">;
  readonly provenances: Pick<Provenances, "sign" | "getStatus">;
  /** Serializes creating and removing an artifact's bytes, by artifact id. */
  readonly files: KeyedLock;
  /** Reserves disk space for the artifact. @throws AppError disk_space_low, storage_not_writable */
  readonly reserveSpace: (image: ResolvedImage) => Promise<Reservation>;
  /**
   * Reports whether the leadership of a BUILDING artifact lasts, according to this node's catalog.
   */
  readonly isBuilding: (builder: Builder) => boolean;
  /** Like `isBuilding`, but reads from a quorum. @throws AppError no_quorum */
  readonly confirmBuilding: (builder: Builder) => Promise<boolean>;
  /** Reports whether another node that is up has the whole artifact. */
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
}

/** Interval for checking the leadership of a builder, which may have died silently. */
const WAIT_FOR_BUILDER_MS = 1_000;

const toBuildWait = (nodeId: string): JobWait => ({
  reason: "conversion",
  message: `waiting for another job, which converts the same image on ${nodeId}`,
});

type Subject = Pick<Conversion, "claimed"> & Pick<ArtifactSpec, "project" | "format">;

interface Claimant {
  readonly builder: Builder;
  /** A leadership that had claimed the build and has ended. */
  readonly ended: Builder | undefined;
  /** The existing artifact has a provenance that is not genuine. */
  readonly isForged: boolean;
}

export function createArtifacts(deps: ArtifactDeps): Artifacts {
  const { records, facts, store, clock, conversions } = deps;
  const oneBuild = new KeyedLock();
  const iso = () => timestampNow(clock);
  const deadline = () => Math.floor((clock.now() + LIMITS.artifactTtlMs) / 1_000);

  const publishHolding = (artifact: ArtifactRecord) => {
    const holding: Holding = {
      artifact_id: artifact.artifact_id,
      digest: artifact.digest,
      size_bytes: artifact.ext4_size_bytes,
      complete: true,
      verified_at: iso(),
    };
    return facts.put("holding", artifact.artifact_id, holding);
  };
  /**
   * Renews the artifact, which defeats a simultaneous garbage collection. If the artifact is no
   * longer READY, it is claimed again.
   */
  const renew = (artifact: ArtifactRecord): Promise<ArtifactRecord | undefined> =>
    records.update("artifact", artifact.artifact_id, (current) => {
      if (current?.status !== "READY") return undefined;
      const { unreferenced_at: _since, ...used } = current;
      return { ...used, gc_deadline: deadline() };
    });

  /** A READY artifact without any reachable file has to be built again. */
  const isAvailable = (artifact: ArtifactRecord | undefined): boolean =>
    artifact?.status === "READY" &&
    artifact.image_config !== undefined &&
    (isHere(artifact) || deps.isHeldElsewhere(artifact));
  const isHere = (artifact: ArtifactRecord): boolean =>
    store.find(artifact.artifact_id)?.digest === artifact.digest &&
    !store.isSuspect(artifact.digest);
  const isSame = (a: Builder | undefined, b: Builder): boolean =>
    a?.node_id === b.node_id && a.template_id === b.template_id && a.epoch === b.epoch;
  const hasForgedOrigin = async (artifact: ArtifactRecord | undefined): Promise<boolean> =>
    artifact?.provenance !== undefined &&
    (await deps.provenances.getStatus(artifact)) === "invalid";
  const isBuiltByOther = (
    artifact: ArtifactRecord | undefined,
    self: Builder,
    ended: Builder | undefined,
  ): boolean =>
    artifact?.status === "BUILDING" &&
    artifact.builder !== undefined &&
    !isSame(artifact.builder, self) &&
    !isSame(ended, artifact.builder);

  const claim = (
    spec: ArtifactSpec,
    image: ResolvedImage,
    request: CreateFromImageRequest,
    injection: InjectionPlan,
    { builder, ended, isForged }: Claimant,
  ) =>
    records.update("artifact", spec.artifactId, (current) => {
      if (current !== undefined && current.template_spec_fingerprint !== spec.fingerprint) {
        throw new AppError(
          "internal",
          `artifact ${spec.artifactId} belongs to another fingerprint`,
          {
            meta: { fingerprint: current.template_spec_fingerprint },
          },
        );
      }
      const isUsable = isAvailable(current) && !isForged;
      if (isUsable || isBuiltByOther(current, builder, ended)) return undefined;
      return {
        artifact_id: spec.artifactId,
        template_spec_fingerprint: spec.fingerprint,
        build_key: spec.buildKey,
        source_image_ref: image.reference,
        source_image_digest: image.digest,
        ...(isRegistryImage(image.reference) && {
          source_layers: image.layers.map(({ digest }) => digest),
        }),
        digest: "",
        ext4_size_bytes: 0,
        data_bytes: 0,
        entries: 0,
        // An image that is built again keeps what it counts for in a quota.
        ...(current?.parts && { parts: current.parts }),
        writable_layer_size: request.writable_layer_size,
        image_config: { ...image.config } as NonNullable<ArtifactRecord["image_config"]>,
        status: artifactMachine.next(spec.artifactId, current?.status ?? "PENDING", "build"),
        last_error: "",
        gc_deadline: deadline(),
        cube_egress_ca_baked: false,
        cube_egress_ca_fingerprint: injection.caFingerprint,
        cube_egress_ca_targets_written: 0,
        download_token: current?.download_token ?? deps.random.uuid(),
        builder,
        created_at: current?.created_at ?? iso(),
        updated_at: iso(),
      };
    });

  const ready = (
    { builder: _ended, ...claimed }: ArtifactRecord,
    made: Partial<ArtifactRecord>,
  ): ArtifactRecord => ({
    ...claimed,
    ...made,
    status: artifactMachine.next(claimed.artifact_id, claimed.status, "ready"),
    built_on: facts.nodeId,
    updated_at: iso(),
  });

  const shareBytes = async (claimed: ArtifactRecord): Promise<ArtifactRecord | undefined> => {
    // The bytes may have stayed after the record had said that they can go.
    const { artifact_id: id } = claimed;
    const held = store.find(id) === undefined ? [] : store.inventory();
    const own = held.map(({ artifact }) => artifact).filter((kept) => kept.artifact_id === id);
    const recorded = records.index(ARTIFACTS_BY_BUILD_KEY).list(claimed.build_key ?? "");
    for (const other of [...recorded, ...own]) {
      if (other.build_key !== claimed.build_key || other.status !== "READY" || !isHere(other)) {
        continue;
      }
      if (await hasForgedOrigin(other)) continue;
      const artifact = ready(claimed, {
        digest: other.digest,
        ext4_size_bytes: other.ext4_size_bytes,
        data_bytes: other.data_bytes,
        entries: other.entries,
        ...(other.parts && { parts: other.parts }),
        // The bytes come from there, whatever this request calls the image.
        ...(other.provenance === undefined ? {} : { provenance: other.provenance }),
        cube_egress_ca_baked: other.cube_egress_ca_baked,
        cube_egress_ca_targets_written: other.cube_egress_ca_targets_written,
      });
      await store.addSidecar(other.digest, { artifact });
      return artifact;
    }
    return undefined;
  };

  const buildFile = async (conversion: Conversion): Promise<ArtifactRecord> => {
    const { claimed, image } = conversion;
    const scratch = store.scratchPath(`${claimed.artifact_id}.ext4`);
    await deps.folders.remove(scratch);
    const reservation = await deps.reserveSpace(image);
    try {
      const onProgress = trackWrites(reservation, conversion);
      const result = await deps.builder.build(image, scratch, {
        ...conversion,
        sync: true,
        onProgress,
      });
      const { artifact, packages } = await conversion.describe(result);
      await store.publish(scratch, result.manifest, { artifact }, packages);
      return artifact;
    } catch (error) {
      await deps.folders.remove(scratch);
      throw error;
    } finally {
      reservation.release();
    }
  };

  const buildBytes = (
    { claimed, project, format }: Subject,
    image: ResolvedImage,
    request: CreateFromImageRequest,
    injection: InjectionPlan,
    { signal, waiter, onProgress, onLog }: ConversionHooks,
  ): Promise<ArtifactRecord> => {
    const describe: Conversion["describe"] = async (result, parts) => {
      const packages = result.packages && (await encodePackages(result.packages));
      if (claimed.status === "READY") {
        if (result.digest === claimed.digest)
          return { artifact: claimed, packages: packages?.bytes };
        throw new AppError("artifact_source_missing", "its conversion gives other bytes now");
      }
      const origin = describeOrigin(image, request, injection, { ...result, packages });
      const provenance = await deps.provenances.sign(origin);
      const artifact = ready(claimed, {
        ...(provenance === undefined ? {} : { provenance }),
        digest: result.digest,
        ext4_size_bytes: result.sizeBytes,
        data_bytes: result.dataBytes,
        entries: result.entries,
        ...(parts && { parts }),
        cube_egress_ca_baked: result.inject.ca_baked,
        cube_egress_ca_targets_written: result.inject.ca_targets_written,
      });
      for (const note of result.notes) onLog(note);
      return { artifact, packages: packages?.bytes };
    };
    const options = { freeBytes: freeBytes(request), inject: injection.inputs, signal, onProgress };
    const conversion = { ...options, claimed, project, format, image, waiter, onLog, describe };
    // A damaged whole file is repaired in place, because running VMs have it open.
    const held = store.find(claimed.artifact_id);
    const isPacked = held === undefined || held.isPacked === true;
    return isPacked && conversions?.isEnabled === true
      ? conversions.convert(conversion)
      : buildFile(conversion);
  };

  /** The caller has the lock of the build key. */
  const restoreBytes = (
    { artifact, spec, image, request, injection }: Reconversion,
    hooks: ConversionHooks,
  ) =>
    deps.files.run(artifact.artifact_id, async () => {
      const { artifact_id: id, digest } = artifact;
      const held = store.findDigest(digest);
      if (held !== undefined && !store.isSuspect(digest))
        await store.addSidecar(digest, { artifact });
      else {
        await hooks.waiter?.resume();
        hooks.onLog(`no node that is up has artifact ${id} intact: converting its image again`);
        await buildBytes({ ...spec, claimed: artifact }, image, request, injection, hooks);
      }
      await publishHolding(artifact);
      if (artifact.cleaned_by?.includes(facts.nodeId) !== true) return;
      // This node has once given up a spare copy, and its new copy would not count.
      await records.update("artifact", id, (current) =>
        current?.status === "READY"
          ? {
              ...current,
              cleaned_by: current.cleaned_by?.filter((nodeId) => nodeId !== facts.nodeId),
            }
          : undefined,
      );
    });

  /** Resolves when the artifact's record has changed, or after a while. */
  const recordChange = async (artifactId: string, signal: AbortSignal): Promise<void> => {
    const changed = new AbortController();
    const unsubscribe = deps.catalog.subscribe(({ kind, id }) => {
      if (kind === "artifact" && id === artifactId) changed.abort();
    });
    try {
      await clock
        .sleep(WAIT_FOR_BUILDER_MS, { signal: AbortSignal.any([signal, changed.signal]) })
        .catch(() => undefined);
    } finally {
      unsubscribe();
    }
    signal.throwIfAborted();
  };

  const make = async (
    subject: Subject,
    image: ResolvedImage,
    request: CreateFromImageRequest,
    injection: InjectionPlan,
    hooks: EnsureHooks,
  ): Promise<{ artifact: ArtifactRecord; fresh: boolean }> => {
    const id = subject.claimed.artifact_id;
    try {
      await hooks.waiter?.resume();
      const shared = await shareBytes(subject.claimed);
      const artifact = shared ?? (await buildBytes(subject, image, request, injection, hooks));
      // The bytes are here. The record may already be READY without this node knowing.
      await publishHolding(artifact);
      await records.update("artifact", id, (current) => {
        if (isSame(current?.builder, hooks.builder)) return artifact;
        // Another node took over while this one was cut off. Equal bytes do no harm.
        if (current?.status === "READY") return undefined;
        throw new AppError("fenced", `artifact ${id} is built by another leader now`);
      });
      hooks.onLog(
        shared === undefined
          ? `artifact ${id} built: ${artifact.entries} entries, ${artifact.digest}`
          : `artifact ${id} shares the bytes of an equal build`,
      );
      return { artifact, fresh: shared === undefined };
    } catch (error) {
      await records.update("artifact", id, (current) =>
        current?.status === "BUILDING" && isSame(current.builder, hooks.builder)
          ? { ...current, status: "FAILED", last_error: errorText(error), updated_at: iso() }
          : undefined,
      );
      throw error;
    }
  };

  const ensure: Artifacts["ensure"] = (spec, image, request, injection, hooks) => {
    if (oneBuild.isBusy(spec.buildKey)) hooks.waiter?.pause(toBuildWait(facts.nodeId));
    // Builds one artifact at a time per build key. A second request waits for the first and uses
    // its result.
    return oneBuild.run(
      spec.buildKey,
      async () => {
        const known = records.get("artifact", spec.artifactId);
        const isMissing = known?.status === "READY" && known.parts && !isAvailable(known);
        if (isMissing && !(await hasForgedOrigin(known))) {
          const subject = { artifact: known, spec, image, request, injection };
          await restoreBytes(subject, hooks).catch((error: unknown) => {
            // Other bytes need a new record.
            if (!isAppError(error, "artifact_source_missing")) throw error;
          });
        }
        // A leadership that has ended never returns, but one that is unknown here may still last.
        let ended: Builder | undefined;
        for (;;) {
          hooks.signal.throwIfAborted();
          // Other nodes refuse an artifact whose provenance is not genuine, so it is built again.
          const isForged = await hasForgedOrigin(records.get("artifact", spec.artifactId));
          const claimant = { builder: hooks.builder, ended, isForged };
          const claimed = await claim(spec, image, request, injection, claimant);
          if (claimed !== undefined && isAvailable(claimed)) {
            const artifact = await renew(claimed);
            if (artifact?.status !== "READY") continue;
            hooks.onLog(`artifact ${spec.artifactId} exists already and is reused`);
            return { artifact, fresh: false };
          }
          if (claimed !== undefined && isSame(claimed.builder, hooks.builder)) {
            const work = () => make({ ...spec, claimed }, image, request, injection, hooks);
            return deps.files.run(spec.artifactId, work);
          }
          const builder = claimed?.builder;
          // A job of this node that claimed the build and missed the response waits for this job to
          // end.
          if (builder?.node_id === facts.nodeId) {
            ended = builder;
            continue;
          }
          if (builder !== undefined && !deps.isBuilding(builder)) {
            ended = (await deps.confirmBuilding(builder)) ? undefined : builder;
            if (ended !== undefined) continue;
          }
          if (builder !== undefined) hooks.waiter?.pause(toBuildWait(builder.node_id));
          await recordChange(spec.artifactId, hooks.signal);
        }
      },
      { signal: hooks.signal },
    );
  };

  return {
    resolveSpec: (image, request, injection, owner) =>
      chooseSpec(deps, { imageDigest: image.digest, request, injection, owner }),
    ensure,
    convertAgain: (subject, hooks) =>
      oneBuild.run(subject.spec.buildKey, () => restoreBytes(subject, hooks), {
        signal: hooks.signal,
      }),
    isAvailable,
    release: (artifactId, options) => deps.cleanup.release(artifactId, options),
    recover: createRecovery({ ...deps, publishHolding, isHere }),
  };
}
