/** The part of the composition root that creates the service of each noun. */
import {
  AppError,
  CLUSTER,
  frozenFor,
  imagePolicy,
  type ClusterConfig,
  type Services,
  type TemplateService,
  durableFields,
  sleepField,
} from "../../domain/index.ts";
import { deleteProject } from "../control/access/project-deletion.ts";
import { createArtifactService } from "../control/artifacts/artifact-service.ts";
import { createCollection } from "../control/artifacts/collection.ts";
import {
  createClusterService,
  type ClusterServiceDeps,
} from "../control/cluster/cluster-service.ts";
import { clusterView } from "../control/cluster/cluster-view.ts";
import { createNodeService } from "../control/cluster/node-service.ts";
import type { HistoryRecorder } from "../control/history/recorder.ts";
import { createCancelJob } from "../control/jobs/job-cancel.ts";
import { createJobService } from "../control/jobs/job-service.ts";
import { createOverview } from "../control/cluster/overview.ts";
import { clockWarning, whyOutOfTouch } from "../control/records/agreement.ts";
import { createRefService } from "../control/refs/ref-service.ts";
import { createCompatService } from "../control/replicas/compat-service.ts";
import { createCompat } from "../control/replicas/compat.ts";
import { onlyCopies } from "../control/replicas/only-copies.ts";
import { ResnapshotWorker } from "../control/replicas/resnapshot.ts";
import { allCaughtUp } from "../control/replicas/template-results.ts";
import { createGuests } from "../control/sandboxes/guests.ts";
import { createSandboxService } from "../control/sandboxes/sandbox-service.ts";
import type { HostLoad } from "../control/scheduler/local-starts.ts";
import { createSnapshotService } from "../control/snapshots/snapshot-service.ts";
import { createDeletions, type Deletions } from "../control/templates/deletions.ts";
import { createRetention, type Retention } from "../control/templates/retention.ts";
import { templateNames } from "../control/templates/template-names.ts";
import { createTagService } from "../control/templates/tags.ts";
import { createTemplateReads } from "../control/templates/template-reads.ts";
import { createTemplateService } from "../control/templates/template-service.ts";
import { normalizedReference, parseReference } from "../images/source/reference.ts";
import { checkReference } from "../images/source/source.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import { createBundleService } from "./bundles.ts";
import type { DaemonDeps } from "./deps.ts";
import { createHistory, type HistoryHost } from "./history.ts";
import type { Runtime } from "./runtime.ts";
import { createScheduling, type Scheduling } from "./scheduler.ts";
import { guestNetworkMode, isolatesGuests } from "./guest-network.ts";
import type { State } from "./state.ts";
import { createUsage, type Usage } from "./usage.ts";
import type { Transport } from "../../gossip/index.ts";

/** The services, and the workers that they share with the timers. */
export interface Control {
  readonly services: Services;
  /** Connects to the cluster of that key. */
  readonly connect: (presharedKey: string) => Promise<Transport>;
  readonly deletions: Deletions;
  readonly resnapshot: ResnapshotWorker;
  readonly retention: Retention;
  readonly usage: Usage;
  readonly history: HistoryRecorder;
  readonly moves: Scheduling["moves"];
  readonly durability: Scheduling["durability"];
  readonly awaitResponse: Scheduling["awaitResponse"];
}

/** Actions on the daemon as a whole that services may trigger. */
interface Lifecycle extends HostLoad, HistoryHost {
  readonly isDraining: () => boolean;
  readonly restart: (reason: string) => void;
  readonly publishNode: () => Promise<unknown>;
  readonly bucket?: BucketWork | undefined;
}

/** Renews outdated snapshots. Each one is a redo such as an operator would request. */
const createResnapshot = (
  { clock, log }: DaemonDeps,
  { catalog, records, nodes, queues }: State,
  templates: () => TemplateService,
) =>
  new ResnapshotWorker({
    queues,
    catalog,
    records,
    nodes,
    clock,
    log: log.child({ module: "resnapshot" }),
    redo: (templateId, nodeId, request_id) =>
      templates().redo(
        templateId,
        { request_id, redo_mode: "NODES", distribution_scope: [nodeId], memory_only: true },
        { requestId: request_id, actor: "resnapshot" },
      ),
  });

const createCluster = (
  { config, clock, random, log }: DaemonDeps,
  { catalog, records, nodes, cluster, membership }: State,
  actions: Pick<ClusterServiceDeps, "connect" | "restart" | "view" | "contents" | "evacuate">,
  bucket: BucketWork | undefined,
) =>
  createClusterService({
    catalog,
    records,
    cluster,
    clock,
    random,
    ...actions,
    log: log.child({ module: "cluster" }),
    dataDir: config.data_dir,
    nodeId: config.node_id,
    catalogId: membership.catalogId,
    renewIdentity: (clusterId) => membership.renewIdentity(clusterId),
    onlyCopies: (nodeId) =>
      onlyCopies({ catalog, records, nodes }, nodeId).filter(
        // The bucket helps only while other nodes keep the records.
        (one) => cluster.members.others().length === 0 || bucket?.holds(one.template_id) !== true,
      ),
  });

export function createControl(
  deps: DaemonDeps,
  state: State,
  runtime: Runtime,
  { artifacts, builds, cleanup, files, inspectImage }: Work,
  { isDraining, restart, publishNode, bucket, ...host }: Lifecycle,
): Control {
  const { config, log, clock, random, metrics } = deps;
  const { catalog, records, hub, jobLog, store, mounts, storage } = state;
  const { provenances, packageLists } = state;
  const { cluster, membership, nodes, leases, jobRpc, diskRpc, accessTokens, auditTrail } = state;
  const { sandboxes, sandboxRpc, replicas, refs, clusterRefs, snapshotWork } = runtime;
  const { members, transport } = cluster;
  const policy = imagePolicy(config);
  const outOfTouch = () => whyOutOfTouch({ cluster, mounts });
  const view = () => clusterView({ catalog, cluster, nodes, clock, coverage: state.coverage.read });
  const admitUnauthenticated = () => admitsUnauthenticated(members.config());
  const connect = (key: string) => membership.connect(key, admitUnauthenticated);
  const collection = createCollection({
    catalog,
    records,
    nodes,
    cleanup,
    clock,
    clusterRefs,
    diskRpc,
    whyOutOfTouch: outOfTouch,
  });
  const compat = createCompat({
    catalog,
    records,
    nodes,
    transport,
    members,
    clock,
    scanner: runtime.compatScan,
    publishNode,
  });
  const resnapshot = createResnapshot(deps, state, () => services.templates);
  const { driver, volumeService } = runtime;
  const nodeId = nodes.self;
  const isolateGuests = isolatesGuests(config);
  const refuseWhenDraining = (): void => {
    if (isDraining()) {
      throw new AppError("daemon_draining", "the daemon is stopping and takes no new work");
    }
  };
  const templates = createTemplateReads({
    catalog,
    nodes,
    store,
    random,
    driver,
    isolateGuests,
    guestNetwork: guestNetworkMode(config),
  });
  const { filterId } = templates;
  const settled = (id: string) =>
    Promise.all([builds.queue.running(id), snapshotWork.queue.running(id)]).then(() => undefined);
  const cancelJob = createCancelJob({ catalog, records, clock, settled });
  const deletions = createDeletions({
    catalog,
    records,
    nodes,
    leases,
    clusterRefs,
    replicas,
    templates,
    artifacts,
    cancelJob,
    isUp: (nodeId) => cluster.liveness.isUp(nodeId),
    clock,
    random,
    log: log.child({ module: "deletions" }),
  });
  const retention = createRetention({
    catalog,
    records,
    nodes,
    deletions,
    whyOutOfTouch: outOfTouch,
    clockWarning: () => clockWarning({ cluster }),
    clock,
    log: log.child({ module: "retention" }),
  });
  const nodeService = createNodeService(nodes);
  const jobs = createJobService({
    catalog,
    nodeId,
    jobLog,
    jobRpc,
    cancelJob,
    nodeService,
    filterId,
    driver,
    isolateGuests,
  });
  /** What the services that write jobs need. */
  const jobDeps = {
    catalog,
    records,
    nodes,
    jobs,
    jobLog,
    deletions,
    clock,
    random,
    jobDeadlineMs: config.job_deadline_ms,
    refuseWhenDraining,
  };
  const templateService = createTemplateService({
    ...jobDeps,
    templateQuota: state.templateQuota,
    templates,
    builds,
    collection,
    cancelJob,
    inspectImage,
    checkReference: (reference) => checkReference(reference, policy),
    normalizeReference: (reference) => normalizedReference(parseReference(reference)),
    onResolveStage: (stage, milliseconds) => metrics.resolveStage(stage, milliseconds),
  });
  const local = createSandboxService({
    guests: createGuests(runtime),
    hub,
    clock,
    nodeId,
    sandboxes,
    sandboxRpc,
    replicas,
    volumeService,
    templates: templateService,
    templateNames: (id) => templateNames(catalog, id),
    isFrozen(id, generation) {
      const template = catalog.get(CLUSTER, "template", id)?.value;
      return template?.kind !== "template" || frozenFor(template, generation) !== undefined;
    },
    defaults(id, project = "") {
      const sources = [records.get("template", id), state.projects.find(project)];
      return { ...sleepField(...sources), ...durableFields(...sources) };
    },
    refuseWhenDraining,
  });
  const scheduling = createScheduling(deps, state, runtime, {
    local,
    templates: templateService,
    host,
    refuseWhenDraining,
    bucket,
  });
  const usage = createUsage(deps, state, runtime);
  const history = createHistory(deps, state, runtime, host, {
    nodes: nodeService,
    sandboxes: scheduling.sandboxes,
  });
  const services: Services = {
    nodeId,
    templates: templateService,
    tags: createTagService({ catalog, records, templates, clock, random }),
    jobs,
    artifacts: createArtifactService({
      catalog,
      store,
      provenances,
      packageLists,
      collection,
      cleanup,
      swarms: () => cluster.swarm.views(),
    }),
    bundles: createBundleService(
      deps,
      state,
      runtime,
      { files },
      { templates, refuseWhenDraining },
    ),
    snapshots: createSnapshotService({ ...jobDeps, sandboxes, sandboxRpc, filterId }),
    sandboxes: scheduling.sandboxes,
    volumes: scheduling.volumes,
    refs: createRefService({ refs, clusterRefs, templates }),
    compat: createCompatService({ compat, resnapshot, templates }),
    retention: { apply: (options, { actor }) => retention.apply({ ...options, actor }) },
    storage,
    nodes: nodeService,
    cluster: createCluster(
      deps,
      state,
      {
        connect,
        restart,
        view,
        contents: scheduling.contents,
        evacuate: (id) => scheduling.moves.evacuate(id),
      },
      bucket,
    ),
    accessTokens,
    projects: { ...state.projects, delete: (name) => deleteProject({ records, services }, name) },
    usage: usage.service,
    history: history.service,
    audit: auditTrail,
    events: hub,
    status: {
      overview: () =>
        createOverview({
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
      caughtUp: () => allCaughtUp(clock, [state.coverage, compat, resnapshot]),
    },
  };
  const { awaitResponse, moves, durability } = scheduling;
  return {
    services,
    connect,
    deletions,
    resnapshot,
    retention,
    usage,
    history: history.recorder,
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
