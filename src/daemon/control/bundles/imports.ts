/**
 * Imports bundles. A bundle is read completely into packs and scratch files, and every byte is
 * checked, before any record, fact or file of it becomes visible. A single write then makes it
 * visible: the job of a template, which its leader works on like any other, or a snapshot's record.
 */
import {
  AppError,
  type ArtifactRecord,
  type BundleManifest,
  CONCURRENT_IMPORTS,
  type CallContext,
  DEFAULT_COPIES,
  type DriverSnapshot,
  type ImportRequest,
  type Imported,
  type JobRecord,
  type PortableTemplate,
  ROOTFS_FILE,
  type RuntimeDriver,
  type TemplateRecord,
  assertCapability,
  assertNoProblems,
  copiesProblems,
  createFromImageSchema,
  describeUnrun,
  getArchitecture,
  isSameTemplate,
  newJobId,
  newSnapshotId,
  newTemplateId,
  parseTemplateId,
  renamedTemplate,
  runsArchitecture,
  takeProvenance,
  timestampNow,
  visibleText,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { verifySigned, type Signer } from "../../../gossip/index.ts";
import type { ArtifactHolds } from "../artifacts/holds.ts";
import type { Provenances } from "../artifacts/provenance.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { targetNodes } from "../records/nodes.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import { adoptArtifact, assertAdoptable, type AdoptDeps, type PublishImage } from "./adopt.ts";
import { signedBytes } from "./exports.ts";
import { IncomingPacks } from "./incoming-packs.ts";
import { NOWHERE, readBundle } from "./read.ts";
import { ScratchFiles, type StagedFile } from "./scratch.ts";

export interface ImportDeps extends AdoptDeps, NodeDeps<"log" | "members" | "nodes" | "store"> {
  readonly driver: RuntimeDriver;
  readonly replicas: Pick<ReplicasWorker, "folder" | "take">;
  readonly signer: () => Promise<Signer>;
  readonly provenances: Pick<Provenances, "assertValid">;
  readonly space: Pick<Space, "reserve">;
  readonly artifactHolds: Pick<ArtifactHolds, "hold">;
  readonly jobLog: JobLog;
  readonly jobDeadlineMs: number;
}

/** Import plan for a bundle with a valid signature. */
interface Wanted {
  readonly manifest: BundleManifest;
  readonly template: PortableTemplate;
  /** True if the template exists already. The rest of the bundle is then only checked. */
  readonly isPresent: boolean;
}

interface Received {
  readonly staged: readonly StagedFile[];
  /** Undefined if the root filesystem is among the scratch files. */
  readonly publishPacked: PublishImage | undefined;
}

/** @throws AppError driver_unavailable, driver_unsupported */
export const assertRunnable = ({ snapshot }: BundleManifest, driver: RuntimeDriver): void => {
  if (snapshot === undefined) return;
  if (snapshot.driver === driver.name) return assertCapability(driver, "transfer");
  throw new AppError(
    "driver_unavailable",
    `the snapshot was made by the ${snapshot.driver} driver; this node runs ${driver.name}`,
  );
};

/** Has the driver turn the files into a snapshot. Its root filesystem must be in the store. */
export async function installSnapshot(
  deps: Pick<ImportDeps, "store" | "driver" | "replicas">,
  id: string,
  manifest: BundleManifest,
  staged: readonly Pick<StagedFile, "name" | "path">[],
  { isLayered = false } = {},
): Promise<DriverSnapshot> {
  const { versions_extra = {}, ...versions } = manifest.compat;
  const rootfs = deps.store.findDigest(manifest.artifact.digest);
  if (rootfs === undefined) throw new AppError("artifact_source_missing");
  return deps.driver.importSnapshot({
    templateId: id,
    snapshotId: id,
    versions: {
      guest_image_version: versions.guest_image_version ?? "",
      agent_version: versions.agent_version ?? "",
      kernel_version: versions.kernel_version ?? "",
      extra: versions_extra,
    },
    description: manifest.snapshot?.description ?? {},
    files: staged.filter(({ name }) => name !== ROOTFS_FILE),
    isLayered,
    rootfsPath: rootfs.path,
    dir: deps.replicas.folder(id),
  });
}

export function createImports(deps: ImportDeps) {
  const { records, nodes, clock, random, store, log } = deps;
  let underWay = 0;
  const now = () => timestampNow(clock);

  const assertSigned = async (
    { creator }: BundleManifest,
    signed: { readonly bytes: Uint8Array; readonly signature: Uint8Array },
    trust: readonly string[],
  ): Promise<void> => {
    if (!(await verifySigned(creator.key, signedBytes(signed.bytes), signed.signature))) {
      throw new AppError("bundle_untrusted", "the signature does not match the key in the bundle");
    }
    const config = deps.members.config();
    const members = Object.values(config?.members ?? {}).map(({ peer_id }) => peer_id);
    const own = members.length === 0 ? [(await deps.signer()).key] : members;
    if ([...own, ...trust].includes(creator.key)) return;
    const { node_id, cluster_id, key } = creator;
    const from = cluster_id === "" ? "a node outside of a cluster" : `cluster ${cluster_id}`;
    throw new AppError(
      "bundle_untrusted",
      `the bundle is signed by ${key} (it says: node ${node_id} of ${from}), which is not a member here`,
      { meta: { key, node_id, cluster_id, hint: `if you know that key: --trust ${key}` } },
    );
  };

  const resolveTemplate = (manifest: BundleManifest, request: ImportRequest): PortableTemplate => {
    const isSnapshot = manifest.kind === "snapshot";
    const made = isSnapshot ? newSnapshotId : newTemplateId;
    const given = request.template_id;
    const id =
      request.new_id === true
        ? made(random)
        : given === undefined
          ? manifest.template.template_id
          : parseTemplateId(given);
    if (id.startsWith("snap-") !== isSnapshot) {
      throw new AppError("invalid_request", `${id} is not an id of a ${manifest.kind}`, {
        meta: { errors: [{ pointer: "/template_id", detail: "is an id of the other kind" }] },
      });
    }
    if (isSnapshot && request.on_demand === true) {
      assertNoProblems([{ pointer: "/on_demand", detail: "is for templates, not for snapshots" }]);
    }
    const named = renamedTemplate(manifest.template, id);
    const { display_name } = request;
    if (!isSnapshot && !createFromImageSchema.shape.display_name.safeParse(display_name).success) {
      throw new AppError(
        "invalid_request",
        `${String(display_name)} is not a valid template name`,
        {
          meta: { errors: [{ pointer: "/display_name", detail: "is not a valid template name" }] },
        },
      );
    }
    return display_name === undefined ? named : { ...named, display_name };
  };

  const findPresent = async (wanted: PortableTemplate, digest: string): Promise<boolean> => {
    const { template_id: id } = wanted;
    // Reads from a quorum, because this node may not know the template yet.
    const here = await records.read("template", id);
    if (here === undefined) return false;
    const artifact = records.get("artifact", here.artifact_id ?? "");
    if (isSameTemplate(here, artifact, wanted, digest)) return true;
    throw new AppError(
      "template_already_exists",
      `${here.kind} ${id} exists already, with other content or status ${here.status}`,
      { meta: { template_id: id, hint: "import it under another id: --new-id, or --id ID" } },
    );
  };

  const createImportJob = (
    { manifest, template }: Wanted,
    made: { artifact: ArtifactRecord; fresh: boolean },
    request: ImportRequest,
    context: CallContext,
  ): JobRecord =>
    pendingJob(
      { node: nodes.self, nowMs: clock.now(), limitMs: deps.jobDeadlineMs },
      {
        job_id: newJobId(random),
        template_id: template.template_id,
        request_id: context.requestId,
        resource_type: "template",
        resource_id: template.template_id,
        operation: "IMPORT",
        artifact_id: made.artifact.artifact_id,
        artifact_fresh: made.fresh,
        source_image_ref: manifest.artifact.source_image_ref,
        source_image_digest: manifest.artifact.source_image_digest,
        template_spec_fingerprint: manifest.artifact.template_spec_fingerprint,
        writable_layer_size: manifest.artifact.writable_layer_size,
        instance_type: template.instance_type,
        definition: template,
        import_scope: [...(request.distribution_scope ?? [])],
        ...(request.on_demand === true ? { import_copies: request.copies ?? DEFAULT_COPIES } : {}),
        phase: "DISTRIBUTING",
        artifact_status: "READY",
      },
    );

  /** Turns the files into this node's replica, and writes the snapshot's record. */
  const takeSnapshot = async (
    { manifest, template }: Wanted,
    artifact: ArtifactRecord,
    staged: readonly StagedFile[],
  ): Promise<void> => {
    const { template_id: id } = template;
    const at = now();
    const record: TemplateRecord = {
      ...template,
      status: "READY",
      labels: template.labels ?? {},
      retain: true,
      artifact_id: artifact.artifact_id,
      generation: 1,
      desired_nodes: [nodes.self],
      distribution_scope: [nodes.self],
      last_error: "",
      updated_at: at,
    };
    const make = () => installSnapshot(deps, id, manifest, staged);
    await deps.replicas.take(record, make, async () => {
      await records.update("template", id, (current) => {
        if (current === undefined) return record;
        // The change may meet an earlier attempt of itself.
        const isOwn = current.updated_at === at && current.distribution_scope?.[0] === nodes.self;
        if (isOwn) return current;
        throw new AppError("template_already_exists", `snapshot ${id} was created meanwhile`);
      });
    });
  };

  const accept = async (
    wanted: Wanted,
    { staged, publishPacked }: Received,
    request: ImportRequest,
    context: CallContext,
  ): Promise<Pick<Imported, "outcome" | "job_id">> => {
    const rootfs = staged.find(({ name }) => name === ROOTFS_FILE);
    const publish: PublishImage | undefined =
      rootfs === undefined
        ? publishPacked
        : (sidecar) => store.publish(rootfs.path, rootfs.manifest, sidecar);
    if (wanted.isPresent || publish === undefined) return { outcome: "present", job_id: "" };
    const made = await adoptArtifact(deps, wanted.manifest.artifact, publish);
    if (wanted.manifest.kind === "snapshot") {
      await takeSnapshot(wanted, made.artifact, staged);
      return { outcome: "imported", job_id: "" };
    }
    const job = createImportJob(wanted, made, request, context);
    await records.update("job", job.job_id, () => job);
    const { node_id, key } = wanted.manifest.creator;
    const from = `from a bundle of ${node_id}, signed by ${key}`;
    deps.jobLog.append(job.job_id, "info", `requested by ${context.actor}, ${from}`);
    return { outcome: "accepted", job_id: job.job_id };
  };

  const take = async (
    source: AsyncIterable<Uint8Array>,
    request: ImportRequest,
    context: CallContext,
  ): Promise<Imported> => {
    const scratch = new ScratchFiles(store, random.uuid());
    const packs = IncomingPacks.open(deps);
    const { signal } = context;
    let publishPacked: PublishImage | undefined;
    let wanted: Wanted | undefined;
    let reservation: Awaited<ReturnType<Space["reserve"]>> | undefined;
    try {
      const manifest = await readBundle(source, {
        ...(signal === undefined ? {} : { signal }),
        async onManifest(incoming, signed) {
          await assertSigned(incoming, signed, (request.trust ?? []).map(visibleText));
          const template = resolveTemplate(incoming, request);
          const isPresent = await findPresent(template, incoming.artifact.digest);
          wanted = { manifest: incoming, template, isPresent };
          if (isPresent) return;
          assertAdoptable(
            records.get("artifact", incoming.artifact.artifact_id),
            incoming.artifact,
          );
          await deps.provenances.assertValid(takeProvenance(incoming.artifact));
          assertRunnable(incoming, deps.driver);
          const architecture = getArchitecture(template.request);
          if (incoming.kind === "template")
            targetNodes(nodes.all(), request.distribution_scope ?? [], architecture);
          else if (!runsArchitecture(nodes.get(nodes.self) ?? {}, architecture))
            throw new AppError(
              "snapshot_incompatible",
              `node ${nodes.self} ${describeUnrun(architecture)}: import the snapshot on another node`,
            );
          const whole = incoming.files.filter(({ name }) => !packs || name !== ROOTFS_FILE);
          const bytes = whole.reduce((sum, file) => sum + file.stored_bytes, 0);
          reservation = await deps.space.reserve(bytes, "import");
        },
        async onFile(file, chunks) {
          if (wanted?.isPresent === true) return NOWHERE;
          if (packs === undefined || file.name !== ROOTFS_FILE) {
            return scratch.begin(file, chunks, (bytes) => reservation?.wrote(bytes));
          }
          publishPacked = (sidecar) => packs.packed.publish(chunks, sidecar);
          return packs.begin(chunks);
        },
      });
      if (wanted === undefined) throw new AppError("internal", "a bundle without manifest");
      await packs?.finish();
      const staged = await scratch.finish();
      const release = deps.artifactHolds.hold([manifest.artifact.artifact_id], "import");
      const done = await accept(wanted, { staged, publishPacked }, request, context).finally(
        release,
      );
      const { template_id } = wanted.template;
      const { node_id, cluster_id, key } = manifest.creator;
      log.info("a bundle was imported", { template_id, key, outcome: done.outcome });
      return {
        template_id,
        kind: manifest.kind,
        artifact_id: manifest.artifact.artifact_id,
        ...done,
        signed_by: { node_id, cluster_id, key },
      };
    } finally {
      packs?.close();
      await scratch.drop().finally(() => reservation?.release());
    }
  };

  return {
    /**
     * @throws AppError bundle_invalid, bundle_untrusted, provenance_invalid, bundle_conflict,
     * template_already_exists, driver_unavailable, disk_space_low, storage_not_writable,
     * too_many_requests, no_quorum; after an error nothing of the bundle is left
     */
    async take(
      source: AsyncIterable<Uint8Array>,
      request: ImportRequest,
      context: CallContext,
    ): Promise<Imported> {
      if (underWay >= CONCURRENT_IMPORTS) {
        throw new AppError("too_many_requests", `${underWay} imports are already running`);
      }
      assertNoProblems(copiesProblems(request));
      underWay++;
      try {
        return await take(source, request, context);
      } finally {
        underWay--;
      }
    },
  };
}
