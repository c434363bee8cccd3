/** The part of the composition root that writes and restores backups, loaded when first used. */
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  BACKUP_FORMAT,
  BACKUP_VERSIONS,
  areAllUpgraded,
  assertNoGaps,
  errorText,
  isWorthBackup,
  listKeyFiles,
  timestampNow,
  toSandboxTrouble,
  volumeKey,
  type ArtifactRecord,
  type BackupFiles,
  type BackupHeader,
  type Backups,
  type SandboxInfo,
  type Services,
  type TemplateRecord,
  type VolumeList,
} from "../../domain/index.ts";
import { isHeldElsewhere } from "../control/artifacts/builder.ts";
import { hasFiles, whyIrreplaceable } from "../control/artifacts/irreplaceable-files.ts";
import { PullChecks } from "../control/artifacts/pull-checks.ts";
import { Rebuilder } from "../control/backups/rebuild.ts";
import type { BucketRestore, RestoreDeps } from "../control/backups/restore.ts";
import { createSandboxExports } from "../control/backups/sandbox-exports.ts";
import { createVolumeExports } from "../control/backups/volume-exports.ts";
import type { BackupContent } from "../control/backups/write.ts";
import { openHeldImage } from "../control/bundles/exports.ts";
import { quorumView } from "../control/cluster/cluster-view.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import { fetchHeld } from "../control/replicas/frozen-replicas.ts";
import { configSchema, listenText, type Config } from "../host/config.ts";
import { readBucketKey } from "./bucket-secrets.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";
import type { Usage } from "./usage.ts";

type Settings = BackupHeader["settings"];

/** Keys that are expected to differ between hosts. */
const HOST_SPECIFIC_KEYS = /^(node_id|listen|p2p_\w+|\w+_dir|swarm_port)$/;

/** Lists the keys that differ from their defaults, but not the join token, which is secret. */
function changedSettings(config: Config): Settings {
  const defaults = configSchema.omit({ node_id: true, join: true }).parse({});
  const settings: Settings = { node_id: config.node_id };
  for (const key of Object.keys(defaults) as (keyof typeof defaults)[]) {
    if (isDeepStrictEqual(config[key], defaults[key])) continue;
    settings[key] = key === "listen" ? listenText(config.listen) : config[key];
  }
  return settings;
}

/** @returns the key, or a warning if it cannot be read */
async function saveBucketKey({ bucket_url, bucket_key_file }: Config) {
  try {
    return bucket_url === "" ? {} : { key: await readBucketKey(bucket_key_file) };
  } catch (error) {
    return { warning: `the bucket's key is missing: ${errorText(error)}` };
  }
}

/** Asks no node, so that a backup without volumes waits for none. */
const countVolumes = ({ volumes, inventory, members }: State): number =>
  members.others().reduce((sum, id) => sum + inventory.volumes(id).length, volumes.list().length);

/** @param volumes absent unless the backup is to have them */
async function createHeader(
  state: State,
  files: BackupFiles,
  volumes?: VolumeList,
): Promise<BackupContent["header"]> {
  const { mounts, cluster } = state;
  const { key, warning } = await saveBucketKey(state.config);
  const unread = state.catalog.quarantinedRows().length;
  const doubts = [
    whyOutOfTouch({ mounts, cluster }),
    quorumView({ cluster }).available ? "" : "this node has no quorum, and the others may have one",
    unread === 0 ? "" : `${unread} stored rows cannot be read; see \`templatecenter doctor\``,
  ];
  return {
    format: BACKUP_FORMAT,
    created_at: timestampNow(state.clock),
    node_id: state.config.node_id,
    cluster_id: state.members.config()?.cluster_id ?? "",
    program: `templatecenter ${state.version}`,
    files,
    cluster_volumes: volumes?.items.length ?? countVolumes(state),
    settings: changedSettings(state.config),
    ...(key !== undefined && { bucket_key: key }),
    warnings: [
      ...doubts.filter(Boolean).map((doubt) => `records may be missing: ${doubt}`),
      ...(warning === undefined ? [] : [warning]),
      ...(volumes?.unanswered ?? []).map(
        ({ node_id }) =>
          `${node_id} does not respond, and may have volumes that no other node knows of`,
      ),
    ],
  };
}

/** Refuses at once what can be foreseen, because a stream that breaks off cannot say why. */
function assertReachable(
  volumes: VolumeList["items"],
  sandboxes: readonly SandboxInfo[],
  keyFiles: readonly string[],
): void {
  const reason = "its node does not respond";
  const missing_volumes = volumes
    .filter(({ unreachable }) => unreachable)
    .map((volume) => ({ name: volumeKey(volume), node_id: volume.node_id, reason }));
  const missing_sandboxes = sandboxes
    .filter(({ unreachable }) => unreachable)
    .map((info) => toSandboxTrouble(info, reason));
  assertNoGaps({ missing_volumes, missing_sandboxes }, keyFiles);
}

/** Fetches the artifact first, as a replica on this node would. */
async function openArtifact(
  state: State,
  artifact: ArtifactRecord,
  signal = new AbortController().signal,
) {
  const { imageSupply, clock, nodeId, catalog, store, nodes, swarm, isInBucket } = state;
  const { artifact_id: id, digest } = artifact;
  const isHeld = () => isHeldElsewhere({ clock, catalog, nodes, isInBucket }, nodeId, artifact);
  if (store.find(id)?.digest !== digest) {
    await fetchHeld({ clock, swarm, isHeldElsewhere: isHeld }, artifact, signal);
  }
  const opened = await openHeldImage({ imageSupply, store }, artifact, signal);
  if (opened !== undefined) return opened;
  throw new AppError("artifact_corrupt", `${id} is damaged on ${nodeId}`);
}

type BackupDeps = Pick<
  Runtime,
  | "driver"
  | "replicas"
  | "sandboxes"
  | "sandboxRpc"
  | "volumeService"
  | "checkpointFiles"
  | "sharedBases"
> &
  Pick<Work, "files" | "artifacts" | "origins"> & {
    readonly services: Pick<Services, "templates" | "bundles">;
    readonly bucket: BucketRestore | undefined;
    readonly usage: Usage["reports"];
  };

export function openBackups(state: State, deps: BackupDeps, opened: Closers): Backups {
  const { imageSupply, config, log, clock, random, nodeId, queues } = state;
  const { catalog, records, facts, store, folders, transport, members } = state;
  const { content, nodes, meter, space, volumes, provenances, inventory } = state;
  const { services, driver, replicas, files, artifacts, bucket, usage } = deps;
  const { sandboxes, sandboxRpc, volumeService, checkpointFiles, sharedBases } = deps;
  const rebuilder = new Rebuilder({
    log: log.child({ module: "backup" }),
    clock,
    queues,
    catalog,
    records,
    async redo(id) {
      const context = { requestId: random.uuid(), actor: "restore" };
      return (await services.templates.redo(id, {}, context)).job_id;
    },
  });
  rebuilder.resume();
  opened.push(async () => rebuilder.stop());
  const differing = (saved: Settings): string[] => {
    const own = changedSettings(config);
    const keys = Object.keys(saved).filter((key) => !HOST_SPECIFIC_KEYS.test(key));
    return keys.filter((key) => !isDeepStrictEqual(saved[key], own[key]));
  };
  const openVolume = createVolumeExports({
    clock,
    random,
    nodeId,
    transport,
    members,
    space,
    volumes,
    driver,
    sandboxes,
    checkpointFiles,
  });
  const openSandbox = createSandboxExports({
    nodes,
    imageSupply,
    clock,
    random,
    nodeId,
    records,
    store,
    transport,
    members,
    space,
    volumes,
    driver,
    sandboxes,
    checkpointFiles,
  });
  const listSandboxes = async (ids?: string[]) =>
    (await sandboxRpc.list({ ...(ids && { ids }) })).items.filter(isWorthBackup);
  const forSandboxes: RestoreDeps["forSandboxes"] = {
    nodes,
    clock,
    random,
    nodeId,
    catalog,
    records,
    store,
    content,
    checkpointFiles,
    space,
    inventory,
    driver,
    sandboxes,
    sandboxRpc,
  };
  const forVolumes: RestoreDeps["forVolumes"] = {
    clock,
    random,
    records,
    store,
    content,
    checkpointFiles,
    space,
    volumes,
    inventory,
    driver,
    findVolume: (key) => volumeService.find(key),
    claimVolume: (key, work) => sandboxRpc.claimVolume(key, work),
  };
  let isRestoring = false;
  return {
    async write(wanted, context) {
      const { captureRecords, writeBackup } = await import("../control/backups/write.ts");
      const { acceptsMissing } = wanted;
      const { signal } = context;
      // Before the records, which then have the project of each volume and each sandbox's template.
      const listed = wanted.volumes ? await volumeService.list() : undefined;
      const infos = wanted.sandboxes ? await listSandboxes() : undefined;
      const keys = acceptsMissing === "nothing" ? listKeyFiles(records.list("secret")) : [];
      if (acceptsMissing !== "all") assertReachable(listed?.items ?? [], infos ?? [], keys);
      const pullChecks = new PullChecks({ clock, origins: deps.origins });
      const isWanted = async (template: TemplateRecord) => {
        if (wanted.files !== "irreplaceable") {
          return wanted.files === "all" && hasFiles({ catalog, records, nodes }, template);
        }
        const why = await whyIrreplaceable(
          { catalog, records, nodes, pullChecks },
          template,
          signal,
        );
        return why !== undefined;
      };
      return writeBackup({
        header: await createHeader(state, wanted.files, listed),
        maxVersion: wanted.maxVersion,
        mustBeComplete: acceptsMissing !== "all",
        volumes: listed && {
          items: listed.items,
          open: openVolume,
          find: forVolumes.findVolume,
          clock,
          signal,
        },
        sandboxes: infos && {
          items: infos,
          open: openSandbox,
          find: async (id) => (await listSandboxes([id]))[0],
          clock,
          signal,
        },
        records: captureRecords(catalog),
        isWanted,
        hasOldMembers: !areAllUpgraded(members, nodes),
        ...(wanted.maxVersion >= BACKUP_VERSIONS.withSandboxes && {
          openArtifact: (artifact) => openArtifact(state, artifact, signal),
        }),
        readUsage: (warnings) => usage.history(warnings),
        sharedGuests: sharedBases &&
          driver.layers && {
            checkpointFiles,
            listBases: sharedBases.list,
            findReplica: (id) => replicas.snapshot(id),
            isolateGuests: state.isolateGuests,
            layers: driver.layers,
            signal,
          },
        async open(id, options) {
          await clock.sleep(0);
          return services.bundles.export(id, context, options);
        },
      });
    },
    async restore(source, options) {
      if (isRestoring) throw new AppError("too_many_requests", "another restore is running here");
      isRestoring = true;
      try {
        const { restoreBackup } = await import("../control/backups/restore.ts");
        return await restoreBackup(
          {
            log: log.child({ module: "backup" }),
            clock,
            random,
            catalog,
            records,
            facts,
            store,
            content,
            checkpointFiles,
            sharedBases,
            restoredGuests: replicas.restoredGuests,
            folders,
            nodes,
            meter,
            space,
            provenances,
            driver,
            replicas,
            files,
            artifacts,
            rebuilder,
            differing,
            bucket,
            usage,
            forVolumes,
            forSandboxes,
          },
          source,
          options,
        );
      } finally {
        isRestoring = false;
      }
    },
    progress: () => rebuilder.progress(),
  };
}
