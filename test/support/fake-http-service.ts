/**
 * The services over plain arrays, with a real event ring, for tests of the HTTP side. They show
 * what a route does with a response or an error, without the work behind it.
 */
import { fakeHistory } from "./fake-history.ts";
import { FAKE_MOVE, fakeVolumes } from "./fake-volumes.ts";
import {
  AppError,
  assertUnprotected,
  RECORD_LEVEL,
  getCompatMatrix,
  isActiveJob,
  previewUpgrade,
  deriveRedoMode,
  redoTargets,
  renderRequest,
  chooseResumePhase,
  selectSandboxes,
  findSandbox,
  type ArtifactInfo,
  type ArtifactWhy,
  type BundleManifest,
  type CallContext,
  type ChangeEvent,
  type ClusterView,
  type CompatInput,
  type CompatService,
  type CreateFromImageRequest,
  type GcReport,
  type JobInfo,
  type JobLogLine,
  type MemberView,
  type NodeFact,
  type Loss,
  type RedoPreview,
  type RedoRequest,
  type RefusedMessage,
  type ReplicaStatus,
  type ResnapshotView,
  type RetentionReport,
  type RuntimeRef,
  type SandboxInfo,
  type Services,
  type StorageList,
  type SwarmView,
  type TagRecord,
  type TemplateInfo,
  type TemplateRecord,
  type TemplateWhy,
} from "../../src/domain/index.ts";
import { fakeSnapshotOperations, fakeSnapshotReads } from "./fake-snapshots.ts";
import { fakeAccessTokens, fakeAudit, fakeProjects, fakeUsage } from "./fake-access.ts";
import { fakeTags } from "./fake-tags.ts";
import { fakeNetworks } from "./networks.ts";
import { fakeSecrets } from "./secrets.ts";
import { createLocalParts } from "../../src/daemon/control/bundles/export-parts.ts";
import { basicCapabilities, driverFields } from "./node-capabilities.ts";

const AT = "2026-01-02T03:04:05.000Z";
export const SHA = `sha256:${"ab".repeat(32)}`;

export const aReplica = (over: Partial<ReplicaStatus> = {}): ReplicaStatus => ({
  node_id: "node-a",
  node_ip: "127.0.0.1",
  status: "READY",
  phase: "READY",
  ...over,
});

export const aTemplate = (over: Partial<TemplateInfo> = {}): TemplateInfo => ({
  template_id: "tpl-000000000000000000000001",
  instance_type: "cubebox",
  version: "v2",
  status: "READY",
  kind: "template",
  display_name: "web",
  labels: { team: "blue" },
  protected: false,
  last_error: "",
  warning: "",
  origin_sandbox_id: "",
  parent_id: "",
  created_at: AT,
  updated_at: AT,
  image_info: `registry.example/web:1@${SHA}`,
  job_id: "job-1",
  artifact_id: "rfs-1",
  artifact_digest: SHA,
  artifact_size_bytes: 1_000,
  replicas: [aReplica()],
  desired_nodes: ["node-a"],
  cube_egress_ca_baked: true,
  cube_egress_ca_fingerprint: "aa",
  cube_egress_ca_targets_written: 2,
  ...over,
});

export const aJob = (over: Partial<JobInfo> = {}): JobInfo => ({
  job_id: "job-1",
  template_id: "tpl-000000000000000000000001",
  request_id: "r-1",
  resource_type: "template",
  resource_id: "tpl-000000000000000000000001",
  attempt_no: 1,
  operation: "CREATE",
  source_image_ref: "registry.example/web:1",
  instance_type: "cubebox",
  status: "RUNNING",
  phase: "UNPACKING",
  progress: 30,
  error_message: "",
  expected_node_count: 1,
  ready_node_count: 0,
  failed_node_count: 0,
  runs: 1,
  phases: [{ phase: "PULLING", started_at: AT }],
  deadline_at: AT,
  created_at: AT,
  updated_at: AT,
  pull_total_bytes: 0,
  pull_downloaded_bytes: 0,
  pull_total_layers: 0,
  pull_completed_layers: 0,
  pull_speed_bps: 0,
  written_bytes: 0,
  entries: 0,
  phase_ratio: 0.5,
  note: "",
  artifact_digest: "",
  ...over,
});

export const anArtifact = (over: Partial<ArtifactInfo> = {}): ArtifactInfo => ({
  artifact_id: "rfs-1",
  template_spec_fingerprint: "ff",
  build_key: "bb",
  source_image_ref: "registry.example/web:1",
  source_image_digest: SHA,
  digest: SHA,
  ext4_size_bytes: 1_000,
  data_bytes: 900,
  entries: 3,
  writable_layer_size: "1Gi",
  status: "READY",
  last_error: "",
  gc_deadline: 0,
  cube_egress_ca_baked: false,
  cube_egress_ca_fingerprint: "",
  cube_egress_ca_targets_written: 0,
  created_at: AT,
  updated_at: AT,
  holders: ["node-a"],
  ...over,
});

export const aNode = (over: Partial<NodeFact> = {}): NodeFact => ({
  node_id: "node-a",
  node_ip: "127.0.0.1",
  address: "http://127.0.0.1:7330",
  instance_type: "cubebox",
  version: "0.1.0",
  started_at: AT,
  healthy: true,
  drained: false,
  ...driverFields(over.driver ?? "rootfs"),
  driver_detail: "",
  record_level: RECORD_LEVEL,
  guest_image_version: "g1",
  agent_version: "a1",
  kernel_version: "k1",
  versions_extra: {},
  cpu_count: 2,
  memory_bytes: 1024,
  storage: {
    usage_pct: 1,
    total_bytes: 10,
    free_bytes: 9,
    mode: "healthy",
    last_error: "",
    last_updated_at: 1,
  },
  ...over,
});

const aStorageList = (): StorageList => {
  const { node_id, node_ip, healthy, storage } = aNode();
  return { items: [{ node_id, node_ip, healthy, writable: true, ...storage }] };
};

export const aSandbox = (over: Partial<SandboxInfo> = {}): SandboxInfo => ({
  sandbox_id: "sb-1",
  template_id: "tpl-000000000000000000000001",
  node_id: "node-a",
  status: "RUNNING",
  ports: { "80": { host: "127.0.0.1", port: 40_080 } },
  labels: {},
  timings: { restore: 9 },
  created_at: AT,
  ...over,
});

export const aRef = (over: Partial<RuntimeRef> = {}): RuntimeRef => ({
  id: 1,
  snapshot_id: "tpl-1",
  sandbox_id: "sb-1",
  node_id: "node-a",
  node_ip: "127.0.0.1",
  binding_type: "memory_backing",
  sandbox_gen: 0,
  status: "ACTIVE",
  attached_at: AT,
  last_seen_at: AT,
  last_error: "",
  source: "runtime",
  ...over,
});

export const aWhy = ({ artifact_id, status }: ArtifactInfo): ArtifactWhy => ({
  artifact_id,
  status,
  why: "used: 1 reference",
  references: [{ kind: "template", id: "tpl-1", status: "READY", why: "made from it" }],
  kept_until: AT,
  nodes: [
    {
      node_id: "node-a",
      is_member: true,
      healthy: true,
      holding: "complete",
      size_bytes: 1_000,
      is_removing: false,
      replicas: ["tpl-1"],
      runtime_ref_count: 1,
      sandboxes: ["sb-1"],
    },
  ],
});

export const aTemplateWhy = (template: TemplateInfo): TemplateWhy => ({
  template_id: template.template_id,
  kind: template.kind,
  status: template.status,
  last_error: "",
  artifact_id: template.artifact_id,
  artifact_status: "READY",
  references: [{ kind: "sandbox", id: "sb-1", node_id: "node-a" }],
  unanswered: [],
  nodes: [
    {
      node_id: "node-b",
      ready: false,
      why: "the node is drained",
      phase: "",
      error_message: "",
      healthy: true,
      drained: true,
      in_scope: true,
      wanted: false,
      driver: "rootfs",
      compat_status: "MISSING",
      storage_mode: "healthy",
      free_bytes: 9,
      holds_artifact: false,
    },
  ],
});

export const aGcReport = (over: Partial<GcReport> = {}): GcReport => ({
  dry_run: true,
  in_touch: true,
  items: [
    {
      artifact_id: "rfs-old",
      status: "READY",
      step: "release",
      why: "nothing refers to it and its grace is over",
      due_at: AT,
      nodes: [{ node_id: "node-a", bytes: 2_000 }],
    },
  ],
  nodes: [{ node_id: "node-a", artifacts: 1, bytes: 2_000 }],
  bytes: 2_000,
  orphans: [
    {
      node_id: "node-a",
      folder: "artifacts/partial",
      name: "a".repeat(64),
      bytes: 4_096,
      changed_at: AT,
      due_at: "2026-01-01T01:00:00.000Z",
      removed: false,
    },
  ],
  evictions: [],
  unanswered: [],
  ...over,
});

const aResnapshot = (): ResnapshotView => ({
  state: "stopped",
  failure: {
    template_id: "tpl-1",
    node_id: "node-a",
    request_id: "resnapshot-3-node-a",
    job_id: "job-9",
    started_at: AT,
    failed_at: AT,
    error: "the guest does not respond",
  },
  pending: 4,
  done: 2,
  failed: 1,
});

export const aRetentionReport = (over: Partial<RetentionReport> = {}): RetentionReport => {
  const item = { status: "READY", line: "web", created_at: AT, last_used_at: "", deleted: false };
  return {
    dry_run: true,
    in_touch: true,
    policy: { keep_last: 2, unused_ttl_ms: 0 },
    items: [
      { ...item, template_id: "tpl-old", reason: "superseded", kept_by: "" },
      { ...item, template_id: "tpl-kept", reason: "unused", kept_by: "tag prod" },
    ],
    ...over,
  };
};

const compatInput = (templates: readonly TemplateInfo[]): CompatInput => ({
  templates: templates.map((one) => ({
    ...one,
    status: "READY",
    generation: 0,
    request: {},
    variants: undefined,
  })),
  nodes: [aNode()],
  replicas: templates.flatMap(({ template_id: id, replicas }) =>
    replicas.map((value) => ({ id, value })),
  ),
});

function aMatrix(
  templates: readonly TemplateInfo[],
  page: Parameters<CompatService["matrix"]>[0] = {},
) {
  const { hasMore, ...matrix } = getCompatMatrix(compatInput(templates), {
    ...page,
    after: page.next_token,
  });
  const last = matrix.templates.at(-1)?.template_id;
  return hasMore && last !== undefined ? { ...matrix, next_token: last } : matrix;
}

export interface FakeService {
  cluster: ClusterView;
  readonly services: Services;
  readonly templates: TemplateInfo[];
  readonly jobs: JobInfo[];
  readonly logs: Map<string, JobLogLine[]>;
  /** Nodes that keep a part of each job log and do not respond. */
  readonly silentNodes: string[];
  readonly artifacts: ArtifactInfo[];
  readonly sandboxes: SandboxInfo[];
  readonly refs: RuntimeRef[];
  /** Artifacts and snapshots reported as lost if a node is removed. */
  readonly onlyCopies: Loss[];
  /** Tags by name. */
  readonly tags: Map<string, TagRecord>;
  /** The content of every artifact. */
  bytes: Uint8Array;
  /** The next command throws this, once. */
  failWith: unknown;
  /** Names, arguments and contexts of the commands that ran. */
  readonly calls: { name: string; argument: unknown; context?: CallContext }[];
  publish(type: ChangeEvent["type"], subject: string, data?: Record<string, unknown>): void;
  /** Changes a job and publishes the change. */
  updateJob(id: string, change: Partial<JobInfo>): void;
  addLog(id: string, message: string): void;
  /** Number of event listeners right now. */
  listeners(): number;
  /** Forgets all events, as a restart of the daemon does. */
  restart(): void;
}

const anOpenNode = {
  isolateGuests: false,
  driver: { name: "qemu", capabilities: basicCapabilities("qemu") },
} as const;
const aStored = {
  instance_type: "cubebox",
  version: "v2",
  kind: "template",
  status: "READY",
  generation: 1,
  desired_nodes: [],
  last_error: "",
  created_at: AT,
  updated_at: AT,
} as const satisfies Partial<TemplateRecord>;

const byId = <T>(items: readonly T[], match: (item: T) => boolean, error: () => AppError): T => {
  const found = items.find(match);
  if (found === undefined) throw error();
  return found;
};

interface State {
  boot: number;
  sequence: number;
  ring: ChangeEvent[];
  readonly listeners: Set<(event: ChangeEvent) => void>;
}

function createServices(service: Omit<FakeService, "services">, state: State): Services {
  const enter = (name: string, argument: unknown, context?: CallContext): void => {
    service.calls.push({ name, argument, context });
    if (service.failWith !== undefined) {
      const error = service.failWith;
      service.failWith = undefined;
      throw error as Error;
    }
  };
  const slice = async function* (range?: { start: number; end: number }) {
    const { start, end } = range ?? { start: 0, end: service.bytes.length - 1 };
    for (let at = start; at <= end; at += 100) {
      yield service.bytes.subarray(at, Math.min(at + 100, end + 1));
    }
  };
  const tags = fakeTags(service.templates, service.tags, enter);
  const template = (id: string) =>
    byId(
      service.templates,
      (one) => one.template_id === id || one.display_name === id,
      () => new AppError("template_not_found", `template ${id} not found`),
    );
  const artifact = (id: string) =>
    byId(
      service.artifacts,
      (one) => one.artifact_id === id,
      () => new AppError("artifact_not_found", `artifact ${id} not found`),
    );
  const job = (id: string) =>
    byId(
      service.jobs,
      (one) => one.job_id === id,
      () => new AppError("job_not_found", `job ${id} not found`),
    );
  // Changes at each call, so that no cached response survives between the steps of a test.
  let revision = 0;
  const services: Services = {
    nodeId: "node-a",
    templates: {
      list(filter = {}) {
        const { status, limit = 100, next_token = "0" } = filter;
        const all = service.templates.filter(
          (one) => status === undefined || one.status === status,
        );
        const start = Number(next_token);
        const end = start + limit;
        const items = all.slice(start, end);
        return end < all.length ? { items, next_token: String(end) } : { items };
      },
      get: template,
      storedRequest: (id) => ({ request_id: "fresh", template_id: template(id).template_id }),
      renderRequest: (id, request) => {
        const { template_id } = template(id);
        return renderRequest(
          request,
          { ...aStored, template_id, request: { template_id } },
          anOpenNode,
        );
      },
      replicas: (id) => template(id).replicas,
      previewRedo: (id, request) => aRedoPreview(template(id), request),
      givenValues: () => [],
      showsValues: () => true,
      assertRunnable: () => undefined,
      explain: async (id) => aTemplateWhy(template(id)),
      resolveRevision: () => ++revision,
      async build(request, context) {
        enter("buildTemplate", request, context);
        const one = aJob({ job_id: "job-build", operation: "BUILD", status: "READY" });
        service.jobs.push(one);
        return { ...one, status: "PENDING" };
      },
      async checkLogin(login, context) {
        enter("checkLogin", login, context);
      },
      async inspectImage(request, context) {
        enter("inspectImage", request, context);
        const lists = { env: [], entrypoint: [], cmd: [], shell: [], on_build: [] };
        const digest = `sha256:${"c".repeat(64)}`;
        return { ...lists, reference: request.image, digest, user: "", working_dir: "" };
      },
      async ensureForImage(request, context) {
        enter("ensureForImage", request, context);
        return { template_id: "tpl-1", entrypoint: [], cmd: ["sh"], exposed_ports: [80] };
      },
      listImages: () => [],
      getImage: async () => missingImage(),
      nameImage: async () => missingImage(),
      removeImage: async () => missingImage(),
      ensureEmptyImage: async () => aJob().template_id,
      reserveBuild: async () => aJob({ operation: "BUILD", status: "PENDING" }),
      async create(request, context) {
        enter("createTemplate", request, context);
        const one = aTemplate({ template_id: request.template_id ?? "tpl-new" });
        service.templates.push(one);
        return one;
      },
      async createFromImage(request: CreateFromImageRequest, context) {
        enter("createFromImage", request, context);
        const job_id = `job-${service.jobs.length + 1}`;
        const job = aJob({ job_id, status: "PENDING", phase: "PULLING", progress: 0 });
        service.jobs.push(job);
        return job;
      },
      async redo(id, request, context) {
        enter("redoTemplate", { id, ...request }, context);
        const { template_id } = services.templates.get(id);
        const job_id = `job-${service.jobs.length + 1}`;
        const job = aJob({
          job_id,
          template_id,
          operation: "REDO",
          status: "PENDING",
          progress: 0,
        });
        service.jobs.push(job);
        return job;
      },
      async delete(id, options, context) {
        enter("deleteTemplate", { id, ...options }, context);
        const { template_id } = services.templates.get(id);
        service.templates.splice(
          service.templates.findIndex((one) => one.template_id === id),
          1,
        );
        return { template_id };
      },
      listLostTags: () => [],
      assertDeletable: (id) => assertUnprotected(template(id)),
      assertEditable: (id) => void template(id),
      findImageRequest: () => undefined,
      listAllowedNodes: () => [],
      resolve(request) {
        enter("resolve", request);
        const template = services.templates.get(request.template_id ?? "");
        return {
          template_id: template.template_id,
          kind: template.kind,
          node_id: "node-a",
          replica: template.replicas[0] ?? aReplica(),
          request,
        };
      },
      ...tags.edits,
    },
    tags: tags.service,
    jobs: {
      list: (filter = {}) => ({
        items: service.jobs.filter(
          (one) => filter.status === undefined || one.status === filter.status,
        ),
      }),
      get: job,
      log: async (id, options = {}) => {
        const after = Number(/\d+$/.exec(options.after ?? "")?.[0] ?? 0);
        const items = (service.logs.get(job(id).job_id) ?? [])
          .filter((line) => line.sequence > after)
          .slice(...(options.last === undefined ? [0, options.limit ?? 1_000] : [-options.last]));
        return {
          items,
          read_to: `node-a=${items.at(-1)?.sequence ?? after}`,
          unanswered: service.silentNodes.map((node_id) => ({ node_id, reason: "it is down" })),
        };
      },
      async cancel(id, context) {
        enter("cancelJob", id, context);
        const job = services.jobs.get(id);
        if (!isActiveJob(job)) throw new AppError("job_not_active", `job ${id} has already ended`);
        return { ...job, cancel_requested: true };
      },
    },
    artifacts: {
      get: artifact,
      provenanceStatus: async (id) =>
        artifact(id).provenance === undefined ? "unknown" : "member",
      packages: async (id) => ({
        distribution: "debian-12",
        packages: [
          { kind: "deb", name: artifact(id).artifact_id, version: "1", architecture: "all" },
        ],
        unread: [],
      }),
      list: () => ({ items: service.artifacts }),
      explain: async (id) => aWhy(artifact(id)),
      swarms: (id) => aSwarms().filter((one) => id === undefined || one.artifact_id === id),
      async collectGarbage({ dryRun }, context) {
        enter("collectGarbage", { dryRun }, context);
        return aGcReport({ dry_run: dryRun });
      },
      async undelete(id, context) {
        enter("undeleteArtifact", id, context);
        return services.artifacts.get(id);
      },
      async open(id, token, range) {
        enter("openArtifact", { id, token, range });
        return { info: services.artifacts.get(id), body: slice(range) };
      },
      listSources: () => [],
      downloadToken: () => "the-token",
    },
    bundles: {
      async export(id, context) {
        enter("exportBundle", id, context);
        const { template_id } = services.templates.get(id);
        const manifest = { template: { template_id } } as BundleManifest;
        return { manifest, body: slice(), parts: createLocalParts([]) };
      },
      async import(source, request, context) {
        const parts: Uint8Array[] = [];
        for await (const part of source) parts.push(part);
        enter("importBundle", { ...request, bytes: Buffer.concat(parts).length }, context);
        const signed_by = { node_id: "n", cluster_id: "", key: "k" };
        const made = { template_id: "tpl-1", kind: "template", artifact_id: "rfs-1" } as const;
        return { ...made, outcome: "accepted", job_id: "job-1", signed_by };
      },
    },
    snapshots: {
      ...fakeSnapshotReads(),
      ...fakeSnapshotOperations(enter),
      async commit(request, context) {
        enter("commitSandbox", request, context);
        const job_id = `job-${service.jobs.length + 1}`;
        const { sandbox_id } = request;
        const job = aJob({
          job_id,
          operation: "COMMIT",
          sandbox_id,
          status: "PENDING",
          progress: 0,
        });
        service.jobs.push(job);
        return job;
      },
    },
    sandboxes: {
      listLocal: () => service.sandboxes,
      onMonitoredStart: () => undefined,
      awaitCleanup: () => Promise.resolve(),
      stats: async (id) => ({
        sandbox_id: id,
        at: "2026-01-02T03:04:05.000Z",
        cpu_count: 1,
        memory_total_bytes: 2 ** 27,
      }),
      list: async (filter = {}) => selectSandboxes(service.sandboxes, filter),
      listSummaries: (filter) => selectSandboxes(service.sandboxes, filter).items,
      get: (id) =>
        byId(
          service.sandboxes,
          (one) => one === findSandbox(service.sandboxes, id),
          () => new AppError("sandbox_not_found", `sandbox ${id} not found`),
        ),
      async recover(id, request, context) {
        enter("recoverSandbox", { id, ...request }, context);
        const checkpoint_at = "2026-01-01T00:00:00.000Z";
        return { sandbox_id: id, node_id: "node-b", checkpoint_at, checkpoint_age_s: 90 };
      },
      async move(id, request, context) {
        enter("moveSandbox", { id, ...request }, context);
        const sandbox = { ...services.sandboxes.get(id), node_id: request.node ?? "node-b" };
        return { ...FAKE_MOVE, sandbox };
      },
      async run(request, context) {
        enter("runSandbox", request, context);
        const sandbox = aSandbox({ sandbox_id: request.sandbox_id ?? "sb-new" });
        service.sandboxes.push(sandbox);
        return sandbox;
      },
      async delete(id, context) {
        enter("deleteSandbox", id, context);
        const at = service.sandboxes.indexOf(services.sandboxes.get(id));
        service.sandboxes.splice(at, 1);
      },
      async resize(id, request, context) {
        enter("resizeSandbox", { id, request }, context);
        return services.sandboxes.get(id);
      },
      setEgress: async (id, egress) => ({ ...services.sandboxes.get(id), egress, removed: {} }),
      changeEgress: async (id) => ({ ...services.sandboxes.get(id), removed: {} }),
      checkRequest: async () => ({ allowed: true, secrets: [] }),
      listRequests: async () => [],
      async setNetwork(id, network, context) {
        enter("setSandboxNetwork", { id, network }, context);
        return { ...services.sandboxes.get(id), network };
      },
      async pause(id, _request, context) {
        enter("pauseSandbox", id, context);
        return { ...services.sandboxes.get(id), status: "PAUSED" };
      },
      async resume(id, request, context) {
        enter("resumeSandbox", { id, ...request }, context);
        return { sandbox: services.sandboxes.get(id), resumed: true };
      },
      async stop(id, request, context) {
        enter("stopSandbox", { id, ...request }, context);
        return { ...services.sandboxes.get(id), status: "STOPPED" };
      },
      async start(id, request, context) {
        enter("startSandbox", { id, ...request }, context);
        return services.sandboxes.get(id);
      },
      async fork(id, request, context) {
        enter("forkSandbox", { id, ...request }, context);
        return [{ sandbox: { ...services.sandboxes.get(id), sandbox_id: "sb-copy" } }];
      },
      async changeSettings(id, request) {
        enter("changeSandboxSettings", { id, ...request });
        return services.sandboxes.get(id);
      },
      async setDeleteAfter(id, seconds) {
        enter("setDeleteAfter", { id, seconds });
        return services.sandboxes.get(id);
      },
      async setTimeout(id, request) {
        enter("setSandboxTimeout", { id, ...request });
        return services.sandboxes.get(id);
      },
    },
    volumes: fakeVolumes(enter),
    networks: fakeNetworks(),
    secrets: fakeSecrets(),
    refs: {
      async list(id, limit) {
        const items = service.refs.filter((ref) => ref.snapshot_id === id);
        return { items: items.slice(0, limit), count: items.length, unanswered: [] };
      },
      findBySandbox: async (sandbox_id) => aRef({ sandbox_id }),
      acquire: async ({ snapshot_id, sandbox_id }) => aRef({ snapshot_id, sandbox_id }),
      release: async () => 0,
      async observe(observed, context) {
        enter("observeRuntimeRefs", observed, context);
      },
    },
    compat: {
      matrix: (page) => aMatrix(service.templates, page),
      preview: async (upgrade) => previewUpgrade(compatInput(service.templates), upgrade),
      resnapshot: () => aResnapshot(),
      async rescan(request, context) {
        enter("rescanCompat", request, context);
        const counts = { scanned: 3, changed: 1, stale: 1, unknown: 0 };
        return { nodes: [{ node_id: "node-a", healthy: true, ...counts }] };
      },
      async adoptBaseline(id, context) {
        enter("adoptCompatBaseline", id, context);
        const { template_id } = services.templates.get(id);
        return { template_id, updated: 1, nodes: ["node-a"] };
      },
      async resumeResnapshot(context) {
        enter("resumeResnapshot", undefined, context);
        return { state: "idle", pending: 0, done: 2, failed: 1 };
      },
    },
    pruning: {
      listBuildCache: async () => ({ items: [], unanswered: [] }),
      async prune(request, context) {
        enter("prune", request, context);
        return { images: [], build_cache: [], freed_bytes: 0, unanswered: [] };
      },
    },
    retention: {
      async apply({ dryRun, policy }, context) {
        enter("applyRetention", { dryRun, policy }, context);
        return aRetentionReport({
          dry_run: dryRun,
          policy: { keep_last: 2, unused_ttl_ms: 0, ...policy },
        });
      },
    },
    storage: {
      refresh: async () => aStorageList(),
      measure: async () => aStorageList(),
      measureTemplate: async () => ({ items: [], unmeasured: [] }),
    },
    nodes: {
      list: () => [aNode()],
      get: (id) =>
        byId(
          [aNode()],
          (one) => id === "self" || one.node_id === id,
          () => new AppError("node_not_found", `node ${id} not found`),
        ),
    },
    cluster: {
      onlyCopies: () => Promise.resolve(service.onlyCopies),
      contents: async (node_id) => ({
        node_id,
        drained: true,
        responds: true,
        pending: 0,
        sandboxes: service.sandboxes.filter((one) => one.node_id === node_id),
        volumes: [],
      }),
      view: () => service.cluster,
      losses: () => service.cluster.losses ?? [],
      async acknowledgeLosses(context) {
        enter("acknowledgeLosses", {}, context);
        return service.cluster.losses ?? [];
      },
      refusedMessages: () => [aRefusedMessage()],
      async createJoinToken(request, context) {
        enter("createJoinToken", request, context);
        return { token_id: "tok-1", token: "tcj1.secret", expires_at: AT, uses_left: 1 };
      },
      async revokeJoinToken(id, context) {
        enter("revokeJoinToken", id, context);
      },
      async join(request, context) {
        enter("joinCluster", request, context);
        return aCluster();
      },
      async connectMember(request, context) {
        enter("connectMember", request, context);
        return { node_id: "node-2" };
      },
      async leave(options, context) {
        enter("leaveCluster", options, context);
      },
      async moveAndLeave(options, context) {
        enter("moveAndLeave", options, context);
      },
      async removeNode(id, options, context) {
        enter("removeNode", { id, ...options }, context);
        services.nodes.get(id);
      },
      async evacuateNode(id, context) {
        enter("evacuateNode", { id }, context);
        services.nodes.get(id);
      },
      async drainNode(id, drained, context) {
        enter("drainNode", { id, drained }, context);
        services.nodes.get(id);
      },
    },
    accessTokens: fakeAccessTokens(enter),
    projects: fakeProjects(enter),
    usage: fakeUsage,
    history: fakeHistory,
    audit: fakeAudit,
    events: {
      subscribe(listener) {
        state.listeners.add(listener);
        return () => state.listeners.delete(listener);
      },
      since(id) {
        const [boot, sequence] = id.split(".").map(Number);
        if (boot !== state.boot || sequence === undefined) return undefined;
        return state.ring.filter((event) => Number(event.id.split(".")[1]) > sequence);
      },
      lastId: () => `${state.boot}.${state.sequence}`,
    },
    status: {
      overview: () => ({
        node: aNode(),
        templates: {},
        jobs: {},
        sandboxes: service.sandboxes.length,
        active_jobs: service.jobs.filter(isActiveJob),
        attention: [],
      }),
    },
  };
  return services;
}

export const aLoneNode = (): ClusterView => ({
  clustered: false,
  cluster_id: "",
  node_id: "node-1",
  peer_id: "",
  addresses: [],
  state_hash: "00".repeat(16),
  quorum: {
    available: true,
    note: "this node is not in a cluster and needs no quorum",
    number: 0,
    voters: ["node-1"],
    alive: ["node-1"],
    changing: false,
  },
  members: [],
  leaders: [],
  sessions: [],
  divergence: [],
  warnings: [],
  tokens: [],
  messages: {},
});

const aMember = (id: string, more: Partial<MemberView> = {}): MemberView => ({
  node_id: id,
  peer_id: `12D3KooW${id}`,
  addresses: [`/ip4/10.0.0.${id.at(-1) ?? "1"}/tcp/7331`],
  joined_at: AT,
  drained: false,
  self: id === "node-1",
  voter: true,
  liveness: "alive",
  liveness_since: AT,
  connected: true,
  wanted: 8,
  ready: 8,
  coverage_pct: 100,
  warm: true,
  in_sync: true,
  compared_at: AT,
  lag_ms: 12,
  leads: 0,
  version: "0.3.0",
  ...more,
});

/** Five nodes: one suspect, one still syncing, one that disagrees with the others. */
export const aCluster = (): ClusterView => ({
  ...aLoneNode(),
  clustered: true,
  cluster_id: "c1",
  peer_id: "12D3KooWnode-1",
  addresses: ["/ip4/10.0.0.1/tcp/7331"],
  quorum: {
    available: true,
    note: "voter node-4 is down; 1 more may fail",
    number: 4,
    voters: ["node-1", "node-2", "node-3", "node-4", "node-5"],
    alive: ["node-1", "node-2", "node-3", "node-5"],
    changing: false,
  },
  members: [
    aMember("node-1", { leads: 2 }),
    aMember("node-2", { leads: 1, in_sync: false }),
    aMember("node-3", { drained: true }),
    aMember("node-4", { liveness: "suspect", connected: false, in_sync: null }),
    aMember("node-5", { warm: false, ready: 5, coverage_pct: 62 }),
  ],
  leaders: [
    { template_id: "tpl-1", node_id: "node-1", epoch: 3, since: AT, valid: true },
    { template_id: "tpl-2", node_id: "node-2", epoch: 1, since: AT, valid: true },
  ],
  sessions: [{ node_id: "node-1", incarnation: 7, beat: 41, term_ms: 8_000, ended: false }],
  warnings: [
    {
      code: "clock_skew",
      node_id: "node-4",
      detail: "the clocks are 3600 s apart",
      advice: "set the clocks of both hosts by NTP",
      since: AT,
    },
  ],
  divergence: [
    {
      node_id: "node-2",
      since: AT,
      count: 1,
      entries: [{ owner: "node-4", kind: "replica", id: "tpl-1", here: 5, there: 4 }],
    },
  ],
  tokens: [{ token_id: "tok-1", created_at: AT, expires_at: AT, uses_left: 1 }],
  messages: { "changes:accepted": 812, "changes:rejected:schema": 1 },
});

export const aSwarms = (): SwarmView[] => [
  {
    artifact_id: "art-1",
    digest: SHA,
    size_bytes: 128 * 1024 * 1024,
    chunk_count: 2_048,
    nodes: [
      aShare("node-1", { have_chunks: 2_048, complete: true, sent_bytes: 140_000_000 }),
      aShare("node-2", { have_chunks: 1_300, sources: { "node-1": 50_000_000 }, down_bps: 9e6 }),
      aShare("node-3", { have_chunks: 900, reused_chunks: 120 }),
    ],
  },
];

const aShare = (
  node_id: string,
  more: Partial<SwarmView["nodes"][number]>,
): SwarmView["nodes"][number] => ({
  node_id,
  have_chunks: 0,
  complete: false,
  reused_chunks: 0,
  sources: {},
  sent_bytes: 0,
  down_bps: 0,
  up_bps: 0,
  ...more,
});

/** Covers every node that should hold the template; the rules of the modes are the real ones. */
function aRedoPreview(template: TemplateInfo, request: RedoRequest): RedoPreview {
  const mode = deriveRedoMode(request);
  const scope = request.distribution_scope ?? template.desired_nodes;
  const nodes = redoTargets(mode, scope, template.replicas);
  return { mode, nodes, resume_phase: chooseResumePhase(undefined, template.replicas) };
}

const aRefusedMessage = (): RefusedMessage => ({
  at: "2026-07-01T10:00:00.000Z",
  count: 3,
  peer_id: "12D3KooWnode-2",
  node_id: "node-2",
  channel: "feed",
  reason: "a message about the catalog does not fit its schema",
  size_bytes: 8,
  content: "bm9uc2Vuc2U=",
});

/** Starts with one template, job, artifact and sandbox. */
export function createFakeService(): FakeService {
  const state: State = { boot: 1, sequence: 0, ring: [], listeners: new Set() };
  const base: Omit<FakeService, "services"> = {
    cluster: aLoneNode(),
    templates: [aTemplate()],
    jobs: [aJob()],
    logs: new Map(),
    silentNodes: [],
    artifacts: [anArtifact()],
    sandboxes: [aSandbox()],
    onlyCopies: [],
    refs: [],
    tags: new Map(),
    bytes: Uint8Array.from({ length: 1_000 }, (_, index) => index % 251),
    failWith: undefined,
    calls: [],
    publish(type, subject, data = {}) {
      const event = { id: `${state.boot}.${++state.sequence}`, at: AT, type, subject, data };
      state.ring.push(event);
      for (const listener of [...state.listeners]) listener(event);
    },
    updateJob(id, change) {
      const at = base.jobs.findIndex((job) => job.job_id === id);
      const job = { ...base.jobs[at]!, ...change };
      base.jobs[at] = job;
      base.publish("job", id, job);
    },
    addLog(id, message) {
      const lines = base.logs.get(id) ?? [];
      const line = { sequence: lines.length + 1, at: AT, level: "info" as const, message };
      base.logs.set(id, [...lines, line]);
      base.publish("job-log", id, line);
    },
    listeners: () => state.listeners.size,
    restart() {
      state.boot += 1;
      state.sequence = 0;
      state.ring = [];
    },
  };
  return Object.assign(base, { services: createServices(base, state) });
}

export type Methods = { [Noun in Exclude<keyof Services, "nodeId">]?: Partial<Services[Noun]> };

/** Returns a copy of the services in which some methods are replaced. */
export function withMethods(services: Services, methods: Methods): Services {
  const nouns = Object.keys(methods) as (keyof Methods)[];
  const changed = nouns.map((noun) => [noun, { ...services[noun], ...methods[noun] }] as const);
  return { ...services, ...Object.fromEntries(changed) };
}

function missingImage(): never {
  throw new AppError("image_not_found");
}
