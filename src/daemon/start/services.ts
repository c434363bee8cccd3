/** The part of the composition root that creates the service of each noun. */
import {
  AppError,
  NOT_STARTED,
  imagePolicy,
  type ClusterConfig,
  type Services,
} from "../../domain/index.ts";
import { deleteProject, listOwned } from "../control/access/project-deletion.ts";
import { createArtifactService } from "../control/artifacts/artifact-service.ts";
import { createCollection } from "../control/artifacts/collection.ts";
import { createClusterService } from "../control/cluster/cluster-service.ts";
import { clusterView } from "../control/cluster/cluster-view.ts";
import { Leaving } from "../control/cluster/leaving/leaving.ts";
import { createNodeService } from "../control/records/nodes.ts";
import type { HistoryRecorder } from "../control/history/recorder.ts";
import { createCancelJob } from "../control/jobs/job-cancel.ts";
import { createJobService } from "../control/jobs/job-service.ts";
import { createOverview } from "../control/cluster/overview.ts";
import { Environments } from "../control/networks/environments.ts";
import { createNetworkService } from "../control/networks/network-service.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import type { Moves } from "../control/ownership/moves/moves.ts";
import { createPruningService } from "../control/pruning/pruning-service.ts";
import { clockWarning, whyOutOfTouch } from "../control/records/agreement.ts";
import { createRefService } from "../control/refs/ref-service.ts";
import { createCompatService } from "../control/replicas/compat-service.ts";
import { createCompat } from "../control/replicas/compat.ts";
import { ResnapshotWorker } from "../control/replicas/resnapshot.ts";
import { allCaughtUp } from "../control/replicas/template-results.ts";
import type { SandboxGuests } from "../control/lifecycle/guests.ts";
import { locateOnBusyNodes } from "../control/sandboxes/cluster/locate.ts";
import { AdmittedWork } from "../control/scheduler/admitted-work.ts";
import type { HostLoad } from "../control/lifecycle/local-starts.ts";
import { createSecretService } from "../control/secrets/secret-service.ts";
import { SecretUserFinder } from "../control/secrets/secret-users.ts";
import { listStranded } from "../control/snapshots/snapshot-copies.ts";
import { createSnapshotService } from "../control/snapshots/snapshot-service.ts";
import type { SnapshotsWorker } from "../control/snapshots/snapshot-work.ts";
import { createDeletions, type Deletions } from "../control/templates/deletions.ts";
import { createRetention, type Retention } from "../control/templates/retention.ts";
import { sharingFindings } from "../../migrations/records/sharing.ts";
import { createTagService } from "../control/templates/tags.ts";
import { createTemplateReads } from "../control/templates/template-reads.ts";
import { createTemplateService } from "../control/templates/template-service.ts";
import type { WorkQueue } from "../../system/work/work-queue.ts";
import { normalizedReference, parseReference } from "../../formats/oci/reference.ts";
import { checkReference } from "../../images/source/source.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import { createBundleService } from "./bundles.ts";
import { createDurability, createMoves } from "./ownership.ts";
import { createHistory, type HistoryHost } from "./history.ts";
import { createLifecycle, type Lifecycle } from "./lifecycle.ts";
import { createProgramCheck } from "./program-check.ts";
import { createRemovalWork } from "./removals.ts";
import { createSnapshotWork, type Runtime } from "./runtime.ts";
import { createScheduling, type Scheduling } from "./scheduler.ts";
import { guestNetworkMode } from "../host/guest-network.ts";
import type { State } from "./state.ts";
import { createUsage, type Usage } from "./usage.ts";
import type { MembershipActions, SharedPort, Transport } from "../../gossip/index.ts";
import type { DiskRpc } from "../control/disk/disk-rpc.ts";
import { createTemplateDiskView } from "../control/disk/template-view.ts";
import { createStorageView } from "../control/disk/view.ts";
import { createSuspensionService } from "../control/access/suspension-service.ts";

/** The services, and the workers that they share with the timers. */
export interface Control {
  readonly services: Services;
  /** Connects to the cluster of that key. */
  readonly connect: (presharedKey: string) => Promise<Transport>;
  readonly membershipActions: MembershipActions;
  readonly deletions: Deletions;
  readonly lifecycle: Lifecycle;
  readonly guests: SandboxGuests;
  readonly snapshotWork: SnapshotsWorker;
  readonly environments: Environments;
  readonly resnapshot: ResnapshotWorker;
  readonly retention: Retention;
  readonly removalQueues: readonly WorkQueue[];
  readonly usage: Usage;
  readonly history: HistoryRecorder;
  readonly leaving: Leaving;
  readonly moves: Moves;
  readonly durability: Durability;
  readonly awaitResponse: Scheduling["awaitResponse"];
}

/** What the services need of the daemon as a whole. */
interface ControlDeps extends HostLoad, HistoryHost {
  readonly diskRpc: DiskRpc;
  readonly isDraining: () => boolean;
  readonly restart: (reason: string) => void;
  readonly publishNode: () => Promise<unknown>;
  readonly sharedPort?: SharedPort | undefined;
  readonly bucket?: BucketWork | undefined;
}

export function createControl(
  state: State,
  runtime: Runtime,
  work: Work,
  { diskRpc, isDraining, restart, publishNode, bucket, sharedPort, ...host }: ControlDeps,
): Control {
  const { imageSupply, projectSuspensions, jobLog, config, log, clock, random } = state;
  const { metrics, nodeId, queues, catalog, records, store, transport } = state;
  const { members, nodes, leaderships, isUp, catchUp, isolateGuests, dirs } = state;
  const { mounts, cluster, provenances, packageLists, membership, formation } = state;
  const { inventory, jobRpc, spaceRpc, accessTokens, projects, templateQuota } = state;
  const { artifacts, builds, cleanup, files, inspectImage } = work;
  const { sandboxes, sandboxRpc, replicas, refs, clusterRefs } = runtime;
  const policy = imagePolicy(config);
  const outOfTouch = () => whyOutOfTouch({ mounts, cluster });
  const admitUnauthenticated = () => admitsUnauthenticated(members.config());
  const connect = (key: string, options?: { isAnonymous: boolean }) =>
    membership.connect(key, admitUnauthenticated, sharedPort, options);
  const collection = createCollection({
    clock,
    catalog,
    records,
    nodes,
    diskRpc,
    cleanup,
    clusterRefs,
    whyOutOfTouch: outOfTouch,
  });
  const compat = createCompat({
    clock,
    catalog,
    records,
    transport,
    members,
    nodes,
    scanner: runtime.compatScan,
    publishNode,
  });
  // Each renewal of an outdated snapshot is a redo such as an operator would request.
  const resnapshot: ResnapshotWorker = new ResnapshotWorker({
    projectSuspensions,
    log: log.child({ module: "resnapshot" }),
    clock,
    queues,
    catalog,
    records,
    nodes,
    redo: (templateId, nodeId, request_id) =>
      services.templates.redo(
        templateId,
        { request_id, redo_mode: "NODES", distribution_scope: [nodeId], memory_only: true },
        { requestId: request_id, actor: "resnapshot" },
      ),
  });
  const { driver, volumeService } = runtime;
  const refuseWhenDraining = (): void => {
    if (isDraining()) {
      throw new AppError("daemon_draining", "the daemon is stopping and takes no new work", {
        meta: { reason: NOT_STARTED },
      });
    }
  };
  const templates = createTemplateReads({
    imageSupply,
    random,
    catalog,
    store,
    nodes,
    isolateGuests,
    driver,
    guestNetwork: guestNetworkMode(config),
  });
  const { filterId, findSortable } = templates;
  const settled = (id: string) =>
    Promise.all([builds.queue.running(id), snapshotWork.queue.running(id)]).then(() => undefined);
  const cancelJob = createCancelJob({ clock, catalog, records, settled });
  const deletions = createDeletions({
    log: log.child({ module: "deletions" }),
    clock,
    random,
    catalog,
    records,
    nodes,
    leaderships,
    isUp,
    catchUp,
    inventory,
    clusterRefs,
    replicas,
    templates,
    artifacts,
    cancelJob,
  });
  const retention = createRetention({
    isUp,
    inventory,
    projectSuspensions,
    log: log.child({ module: "retention" }),
    clock,
    catalog,
    records,
    nodes,
    origins: work.origins,
    deletions,
    whyOutOfTouch: outOfTouch,
    clockWarning: () => clockWarning({ cluster }),
  });
  const nodeService = createNodeService(nodes);
  const jobs = createJobService({
    jobLog,
    nodeId,
    catalog,
    isolateGuests,
    jobRpc,
    cancelJob,
    nodeService,
    filterId,
    findSortable,
    driver,
  });
  const jobDeadlineMs = config.job_deadline_ms;
  const templateService = createTemplateService({
    imageSupply,
    jobLog,
    clock,
    random,
    catalog,
    records,
    store,
    nodes,
    catchUp,
    templateQuota,
    jobs,
    deletions,
    jobDeadlineMs,
    refuseWhenDraining,
    templates,
    builds,
    collection,
    cancelJob,
    inspectImage,
    checkLogin: work.checkLogin,
    secretKeys: runtime.secretKeys,
    onDemandBuilds: config.on_demand_builds === "on",
    isAvailable: (artifact) => artifacts.isAvailable(artifact),
    checkReference: (reference) => checkReference(reference, policy),
    normalizeReference: (reference) => normalizedReference(parseReference(reference)),
    onResolveStage: (stage, milliseconds) => metrics.resolveStage(stage, milliseconds),
    onResolveEnd: (milliseconds) => metrics.resolveEnded(milliseconds),
  });
  const admitted = new AdmittedWork({ nodeId, members, refuseWhenDraining });
  const moves: Moves = createMoves(state, runtime, {
    starts: admitted,
    fetchLoad: (nodeId, templateId) => scheduling.fetchLoad(nodeId, templateId),
    findVolumeNode: (key) => durability.lostVolumes.findNode(volumeService, key, nodeId),
  });
  const durability = createDurability(state, runtime, moves, bucket);
  const lifecycle = createLifecycle(state, runtime, {
    templates: templateService,
    moves,
    durability,
    refuseWhenDraining,
  });
  const { networkMembers } = lifecycle;
  const snapshotWork: SnapshotsWorker = createSnapshotWork(state, runtime, work, lifecycle.starts);
  const scheduling = createScheduling(state, runtime, {
    templates: templateService,
    moves,
    durability,
    refuseWhenDraining,
    lifecycle,
    admitted,
    host,
    leaving: () => leaving.status(),
  });
  const environments = new Environments({
    log: log.child({ module: "networks" }),
    clock,
    random,
    nodeId,
    queues,
    catalog,
    records,
    transport,
    members,
    nodes,
    isUp,
    inventory,
    networkMembers,
    sandboxes,
    sandboxRpc,
    sandboxService: scheduling.sandboxes,
    findAbsent: durability.absentDeletions.findSandbox,
    findNode: (id) =>
      durability.lostSandboxes.findNode(id, () =>
        locateOnBusyNodes({ clock, liveness: state.liveness, nodes, sandboxes, sandboxRpc }, id),
      ),
  });
  const usage = createUsage(state, runtime, work);
  const history = createHistory(state, runtime, host, {
    nodes: nodeService,
    sandboxes: scheduling.sandboxes,
  });
  const removalWork = createRemovalWork(state, runtime, work, {
    bucket,
    restart,
  });
  const { removals, clusterFile, withMembershipLock, nodeLosses, removalQueues } = removalWork;
  const { membershipActions, ...clusterService } = createClusterService({
    log: log.child({ module: "cluster" }),
    clock,
    random,
    nodeId,
    catalog,
    records,
    nodes,
    cluster,
    formation,
    removals,
    clusterFile,
    withMembershipLock,
    nodeLosses,
    connect,
    restart,
    view: () =>
      clusterView({ clock, catalog, nodes, cluster, formation, coverage: state.coverage.read }),
    contents: scheduling.contents,
    evacuate: (id) => moves.evacuate(id),
    catalogId: membership.catalogId,
    renewIdentity: (clusterId) => membership.renewIdentity(clusterId),
  });
  const leaving: Leaving = new Leaving({
    log: log.child({ module: "cluster" }),
    clock,
    queues,
    catalog,
    records,
    transport,
    members,
    nodes,
    catchUp,
    cluster,
    inventory,
    service: clusterService,
    evacuate: (continues) => moves.evacuateSelf(continues),
    listSnapshots: () => listStranded({ clock, catalog, records, nodes, spaceRpc }),
    refuseWhenDraining,
  });
  const services: Services = {
    nodeId,
    templates: templateService,
    tags: createTagService({ clock, random, catalog, records, templates }),
    jobs,
    artifacts: createArtifactService({
      imageSupply,
      catalog,
      store,
      nodes,
      provenances,
      packageLists,
      collection,
      cleanup,
      swarms: () => cluster.swarm.views(),
    }),
    bundles: createBundleService(state, runtime, { files, templates, refuseWhenDraining }),
    snapshots: createSnapshotService({
      jobLog,
      clock,
      random,
      catalog,
      records,
      nodes,
      isUp,
      inventory,
      spaceRpc,
      jobs,
      deletions,
      jobDeadlineMs,
      refuseWhenDraining,
      sandboxes,
      sandboxRpc,
      filterId,
      onOperationEnd: (operation) => metrics.snapshotOperationEnded(operation),
    }),
    sandboxes: scheduling.sandboxes,
    volumes: scheduling.volumes,
    networks: createNetworkService({
      clock,
      random,
      records,
      sandboxRpc,
      networkMembers,
      environments,
      withinLimit: state.withinLimit,
    }),
    secrets: createSecretService({
      withinLimit: state.withinLimit,
      clock,
      random,
      records,
      secretKeys: runtime.secretKeys,
      secretUsers: new SecretUserFinder({
        nodeId,
        transport,
        members,
        egress: runtime.egress,
        listLocal: () => sandboxes.list(),
        findEgress: (id) => sandboxes.findRow(id)?.spec?.egress,
        listCluster: (filter) => sandboxRpc.list(filter),
      }),
    }),
    refs: createRefService({ refs, clusterRefs, templates }),
    compat: createCompatService({ compat, resnapshot, templates }),
    retention: {
      apply: ({ dryRun, policy }, { actor }) => retention.apply({ dryRun, policy, actor }),
    },
    pruning: createPruningService({
      projectSuspensions,
      records,
      nodes,
      isUp,
      catchUp,
      diskRpc,
      cleanup,
      templates: templateService,
      graceMs: config.artifact_grace_ms,
    }),
    storage: {
      ...createStorageView({ clock, nodes, isUp, diskRpc }),
      measureTemplate: createTemplateDiskView({
        nodes,
        isUp,
        diskRpc,
        getTemplate: (id) => templateService.get(id),
      }),
    },
    nodes: nodeService,
    cluster: { ...clusterService, moveAndLeave: ({ timeout_s }) => leaving.run(timeout_s) },
    accessTokens,
    projects: {
      ...projects,
      ...createSuspensionService({
        clock,
        nodeId,
        records,
        transport,
        members,
        isUp,
        catchUp,
        projects,
        listUnsettled: sandboxes.suspension.listUnsettled,
        isBuilding: builds.isBuilding,
      }),
      listOwned: (name) => listOwned({ clock, records, services }, name),
      delete: (name) => deleteProject({ clock, records, services }, name),
    },
    usage: usage.service,
    history: history.service,
    audit: state.auditTrail,
    events: state.hub,
    status: {
      overview: () =>
        createOverview({
          now: clock.now(),
          services,
          builds: templates.builds(),
          jobs: [...records.list("job")],
          sandboxes: members.nodes().reduce((sum, id) => sum + inventory.countSandboxes(id), 0),
          getJob: (id) => records.get("job", id),
          rootfsOnly: config.driver === "rootfs",
        }),
      queues: () => queues.status(),
      checkKeys: () => runtime.secretKeys.check(),
      checkSharing: () => sharingFindings({ clock, records }, templates),
      ...(driver.name === "qemu" && {
        checkPrograms: createProgramCheck({
          config,
          dirs,
          accessTokens,
          isTemporary: (id) => services.sandboxes.listLocal(id)[0]?.purpose !== undefined,
        }),
      }),
      async checkOutgoing(url) {
        const { checkOutgoing } = await import("./outgoing-check.ts");
        return checkOutgoing({ config, clock, log }, url);
      },
      caughtUp: () => allCaughtUp(clock, [state.coverage, compat, resnapshot]),
    },
  };
  return {
    services,
    connect,
    membershipActions,
    deletions,
    resnapshot,
    retention,
    removalQueues,
    usage,
    history: history.recorder,
    lifecycle,
    guests: lifecycle.guests,
    snapshotWork,
    environments,
    leaving,
    moves,
    durability,
    awaitResponse: scheduling.awaitResponse,
  };
}

/**
 * Accepts connections from non-members while there are tokens, expired ones included. A node that
 * joins with an expired token then learns why it was refused.
 */
const admitsUnauthenticated = (config: ClusterConfig | undefined): boolean =>
  Object.keys(config?.tokens ?? {}).length > 0;
