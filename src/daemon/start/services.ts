/** The part of the composition root that creates the service of each noun. */
import {
  AppError,
  CLUSTER,
  frozenFor,
  imagePolicy,
  type ClusterConfig,
  type Services,
  effectiveCompat,
  isOfImage,
  durableFields,
  sleepField,
  DEFAULT_GUEST_SUBNET,
  SUBNET_VERSION,
} from "../../domain/index.ts";
import { deleteProject } from "../control/access/project-deletion.ts";
import { createArtifactService } from "../control/artifacts/artifact-service.ts";
import { createCollection } from "../control/artifacts/collection.ts";
import { createClusterService } from "../control/cluster/cluster-service.ts";
import { clusterView } from "../control/cluster/cluster-view.ts";
import { Leaving } from "../control/cluster/leaving/leaving.ts";
import { createNodeService } from "../control/cluster/node-service.ts";
import type { HistoryRecorder } from "../control/history/recorder.ts";
import { createCancelJob } from "../control/jobs/job-cancel.ts";
import { createJobService } from "../control/jobs/job-service.ts";
import { createOverview } from "../control/cluster/overview.ts";
import { Environments } from "../control/networks/environments.ts";
import { NetworkMembers } from "../control/networks/network-members.ts";
import { createNetworkService } from "../control/networks/network-service.ts";
import { PacketSwitch } from "../control/networks/packet-switch.ts";
import { createPruningService } from "../control/pruning/pruning-service.ts";
import { clockWarning, whyOutOfTouch } from "../control/records/agreement.ts";
import { createRefService } from "../control/refs/ref-service.ts";
import { createCompatService } from "../control/replicas/compat-service.ts";
import { createCompat } from "../control/replicas/compat.ts";
import { ResnapshotWorker } from "../control/replicas/resnapshot.ts";
import { allCaughtUp } from "../control/replicas/template-results.ts";
import { AutoDelete } from "../control/sandboxes/background/auto-delete.ts";
import { HealthChecks } from "../control/sandboxes/background/health-checks.ts";
import { createGuests, type SandboxGuests } from "../control/sandboxes/guests.ts";
import { locateOnBusyNodes } from "../control/sandboxes/cluster/locate.ts";
import { createSandboxService } from "../control/sandboxes/sandbox-service.ts";
import type { HostLoad } from "../control/scheduler/local-starts.ts";
import { createSecretService } from "../control/secrets/secret-service.ts";
import { SecretUserFinder } from "../control/secrets/secret-users.ts";
import { listStranded } from "../control/snapshots/snapshot-copies.ts";
import { createSnapshotService } from "../control/snapshots/snapshot-service.ts";
import { createDeletions, type Deletions } from "../control/templates/deletions.ts";
import { createRetention, type Retention } from "../control/templates/retention.ts";
import { templateNames } from "../control/templates/template-names.ts";
import { createTagService } from "../control/templates/tags.ts";
import { createTemplateReads } from "../control/templates/template-reads.ts";
import { createTemplateService } from "../control/templates/template-service.ts";
import type { WorkQueue } from "../work/work-queue.ts";
import { normalizedReference, parseReference } from "../../formats/oci/reference.ts";
import { checkReference } from "../images/source/source.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import { createBundleService } from "./bundles.ts";
import { forModule } from "./deps.ts";
import { createHistory, type HistoryHost } from "./history.ts";
import { type MountWork, createMountWork } from "./mounts.ts";
import { createRemovalWork } from "./removals.ts";
import type { Runtime } from "./runtime.ts";
import { createScheduling, type Scheduling } from "./scheduler.ts";
import { guestNetworkMode } from "./guest-network.ts";
import type { State } from "./state.ts";
import { createUsage, type Usage } from "./usage.ts";
import type { MembershipActions, SharedPort, Transport } from "../../gossip/index.ts";
import { type Mounts, createMounts } from "../control/mounts/mounts.ts";

/** The services, and the workers that they share with the timers. */
export interface Control {
  readonly services: Services;
  /** Connects to the cluster of that key. */
  readonly connect: (presharedKey: string) => Promise<Transport>;
  readonly membershipActions: MembershipActions;
  readonly deletions: Deletions;
  readonly mountWork: MountWork;
  readonly guests: SandboxGuests;
  readonly autoDelete: AutoDelete;
  readonly healthChecks: HealthChecks;
  readonly packets: PacketSwitch;
  readonly volumeMounts: Mounts;
  readonly networkMembers: NetworkMembers;
  readonly environments: Environments;
  readonly resnapshot: ResnapshotWorker;
  readonly retention: Retention;
  readonly removalQueues: readonly WorkQueue[];
  readonly usage: Usage;
  readonly history: HistoryRecorder;
  readonly leaving: Leaving;
  readonly moves: Scheduling["moves"];
  readonly durability: Scheduling["durability"];
  readonly awaitResponse: Scheduling["awaitResponse"];
}

/** Actions on the daemon as a whole that services may trigger. */
interface Lifecycle extends HostLoad, HistoryHost {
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
  { isDraining, restart, publishNode, bucket, sharedPort, ...host }: Lifecycle,
): Control {
  const { artifacts, builds, cleanup, files, inspectImage } = work;
  const { config, clock, metrics, catalog, records, cluster, membership, nodes, members } = state;
  const { sandboxes, sandboxRpc, replicas, refs, clusterRefs, snapshotWork } = runtime;
  const policy = imagePolicy(config);
  const outOfTouch = () => whyOutOfTouch(state);
  const admitUnauthenticated = () => admitsUnauthenticated(members.config());
  const connect = (key: string, options?: { isAnonymous: boolean }) =>
    membership.connect(key, admitUnauthenticated, sharedPort, options);
  const collection = createCollection({
    ...state,
    cleanup,
    clusterRefs,
    whyOutOfTouch: outOfTouch,
  });
  const compat = createCompat({ ...state, scanner: runtime.compatScan, publishNode });
  // Each renewal of an outdated snapshot is a redo such as an operator would request.
  const resnapshot: ResnapshotWorker = new ResnapshotWorker({
    ...forModule(state, "resnapshot"),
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
      throw new AppError("daemon_draining", "the daemon is stopping and takes no new work");
    }
  };
  const templates = createTemplateReads({
    ...state,
    driver,
    guestNetwork: guestNetworkMode(config),
  });
  const { filterId } = templates;
  const settled = (id: string) =>
    Promise.all([builds.queue.running(id), snapshotWork.queue.running(id)]).then(() => undefined);
  const cancelJob = createCancelJob({ ...state, settled });
  const deletions = createDeletions({
    ...forModule(state, "deletions"),
    clusterRefs,
    replicas,
    templates,
    artifacts,
    cancelJob,
  });
  const retention = createRetention({
    ...forModule(state, "retention"),
    deletions,
    whyOutOfTouch: outOfTouch,
    clockWarning: () => clockWarning(state),
  });
  const nodeService = createNodeService(nodes);
  const jobs = createJobService({ ...state, cancelJob, nodeService, filterId, driver });
  /** What the services that write jobs need. */
  const jobDeps = {
    ...state,
    jobs,
    deletions,
    jobDeadlineMs: config.job_deadline_ms,
    refuseWhenDraining,
  };
  const templateService = createTemplateService({
    ...jobDeps,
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
  });
  const volumeMounts: Mounts = createMounts({
    ...forModule(state, "mounts"),
    sandboxes,
    driver,
    volumeService,
    templates: templateService,
    run: (request, context) => local.run(request, context),
    prepare: (id) => mountWork.prepare(id),
    stop: (id) =>
      local.stop(id, { grace_s: 0, keep: true }, { requestId: "lease", actor: "lease" }),
  });
  const { starts } = volumeMounts;
  const packets = new PacketSwitch({ ...state, sandboxes, driver, forwarder: runtime.forwarder });
  const networkMembers = new NetworkMembers({ ...state, sandboxes, sandboxRpc, packets });
  const autoDelete = new AutoDelete({ ...state, sandboxes });
  const guests = createGuests({
    ...runtime,
    clock,
    readNodeCertificates: state.readNodeCertificates,
    autoDelete,
    packets,
    announceStart: networkMembers.announceStart,
    readHealth: (id) => healthChecks.read(id),
    ...volumeMounts,
  });
  const healthChecks: HealthChecks = new HealthChecks({ ...state, sandboxes, guests });
  sandboxes.restoreMain = (id) => guests.restoreMain(id);
  const local = createSandboxService({
    joinNetwork: networkMembers.join,
    egress: runtime.egress,
    requestLog: runtime.requestLog,
    ...state,
    guests,
    starts,
    sandboxes,
    sandboxRpc,
    replicas,
    volumeService,
    templates: templateService,
    templateNames: (id) => templateNames(catalog, id),
    findVariantOf: (id) => records.get("template", id)?.variant_of,
    isFrozen(id, generation) {
      const template = catalog.get(CLUSTER, "template", id)?.value;
      return template?.kind !== "template" || frozenFor(template, generation) !== undefined;
    },
    startsFromImage(id) {
      const [template, replica] = [records.get("template", id), state.facts.get("replica", id)];
      if (template === undefined || replica === undefined || !isOfImage(template)) return false;
      // The first start after a change of the setting may come before the scan of the replicas.
      const subnet = replica.versions_extra?.[SUBNET_VERSION] ?? DEFAULT_GUEST_SUBNET;
      if (
        runtime.driver.name === "qemu" &&
        replica.status === "READY" &&
        subnet !== state.config.guest_subnet
      )
        return true;
      return effectiveCompat(replica, state.facts.get("node", state.nodeId)) === "STALE";
    },
    defaults(id, project = "") {
      const { variant_of: named = id } = records.get("template", id) ?? {};
      const sources = [records.get("template", named), state.projects.find(project)];
      return { ...sleepField(...sources), ...durableFields(...sources) };
    },
    refuseWhenDraining,
  });
  const mountWork: MountWork = createMountWork(state, runtime, local, volumeMounts.leaseUnprepared);
  const scheduling = createScheduling(state, runtime, {
    local: mountWork.local,
    templates: templateService,
    host,
    refuseWhenDraining,
    bucket,
    leaving: () => leaving.status(),
  });
  const environments = new Environments({
    ...forModule(state, "networks"),
    networkMembers,
    sandboxes,
    sandboxRpc,
    sandboxService: scheduling.sandboxes,
    findAbsent: scheduling.durability.absentDeletions.findSandbox,
    findNode: (id) =>
      scheduling.durability.lostSandboxes.findNode(id, () =>
        locateOnBusyNodes({ clock, liveness: state.liveness, nodes, sandboxes, sandboxRpc }, id),
      ),
  });
  const usage = createUsage(state, runtime, work);
  const history = createHistory(state, runtime, host, {
    nodes: nodeService,
    sandboxes: scheduling.sandboxes,
  });
  const { removalQueues, ...removalWork } = createRemovalWork(state, runtime, work, {
    bucket,
    restart,
  });
  const { membershipActions, ...clusterService } = createClusterService({
    ...forModule(state, "cluster"),
    ...removalWork,
    connect,
    restart,
    view: () => clusterView({ ...state, coverage: state.coverage.read }),
    contents: scheduling.contents,
    evacuate: (id) => scheduling.moves.evacuate(id),
    catalogId: membership.catalogId,
    renewIdentity: (clusterId) => membership.renewIdentity(clusterId),
  });
  const leaving: Leaving = new Leaving({
    ...forModule(state, "cluster"),
    service: clusterService,
    evacuate: (continues) => scheduling.moves.evacuateSelf(continues),
    listSnapshots: () => listStranded(state),
    refuseWhenDraining,
  });
  const services: Services = {
    nodeId: state.nodeId,
    templates: templateService,
    tags: createTagService({ ...state, templates }),
    jobs,
    artifacts: createArtifactService({
      ...state,
      collection,
      cleanup,
      swarms: () => cluster.swarm.views(),
    }),
    bundles: createBundleService(state, runtime, { files, templates, refuseWhenDraining }),
    snapshots: createSnapshotService({ ...jobDeps, sandboxes, sandboxRpc, filterId }),
    sandboxes: scheduling.sandboxes,
    volumes: scheduling.volumes,
    networks: createNetworkService({ ...state, sandboxRpc, networkMembers, environments }),
    secrets: createSecretService({
      ...state,
      secretKeys: runtime.secretKeys,
      secretUsers: new SecretUserFinder({
        ...state,
        egress: runtime.egress,
        listLocal: () => sandboxes.list(),
        findEgress: (id) => sandboxes.findRow(id)?.spec?.egress,
        listCluster: (filter) => sandboxRpc.list(filter),
      }),
    }),
    refs: createRefService({ refs, clusterRefs, templates }),
    compat: createCompatService({ compat, resnapshot, templates }),
    retention: { apply: (options, { actor }) => retention.apply({ ...options, actor }) },
    pruning: createPruningService({
      ...state,
      cleanup,
      templates: templateService,
      graceMs: config.artifact_grace_ms,
    }),
    storage: state.storage,
    nodes: nodeService,
    cluster: { ...clusterService, moveAndLeave: ({ timeout_s }) => leaving.run(timeout_s) },
    accessTokens: state.accessTokens,
    projects: { ...state.projects, delete: (name) => deleteProject({ records, services }, name) },
    usage: usage.service,
    history: history.service,
    audit: state.auditTrail,
    events: state.hub,
    status: {
      overview: () =>
        createOverview({
          now: state.clock.now(),
          services,
          builds: templates.builds(),
          jobs: [...records.list("job")],
          sandboxes: members
            .nodes()
            .reduce((sum, id) => sum + state.inventory.countSandboxes(id), 0),
          getJob: (id) => records.get("job", id),
          rootfsOnly: config.driver === "rootfs",
        }),
      queues: () => state.queues.status(),
      checkKeys: () => runtime.secretKeys.check(),
      async checkOutgoing(url) {
        const [{ checkAuthorities }, { checkProxies }] = await Promise.all([
          import("./ca-check.ts"),
          import("./proxy-check.ts"),
        ]);
        const authorities = await checkAuthorities(config, clock.now());
        return [...(await checkProxies(state, process.env, url)), ...authorities];
      },
      caughtUp: () => allCaughtUp(clock, [state.coverage, compat, resnapshot]),
    },
  };
  const { awaitResponse, moves, durability } = scheduling;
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
    mountWork,
    guests,
    autoDelete,
    healthChecks,
    packets,
    volumeMounts,
    networkMembers,
    environments,
    leaving,
    moves,
    durability,
    awaitResponse,
  };
}

/**
 * Accepts connections from non-members while there are tokens, expired ones included. A node that
 * joins with an expired token then learns why it was refused.
 */
const admitsUnauthenticated = (config: ClusterConfig | undefined): boolean =>
  Object.keys(config?.tokens ?? {}).length > 0;
