/** The page and the API, on their listeners. */
import { join } from "node:path";
import {
  LIMITS,
  type ArtifactStore,
  type Backups,
  type BucketService,
  type Catalog,
  type Services,
  type RuntimeDriver,
  type WebhookService,
} from "../../domain/index.ts";
import { SOCKET_NAME } from "../../system/data-folder.ts";
import { createIdempotencyStore } from "../../storage/index.ts";
import { createUi } from "../../ui/index.ts";
import { shareIdempotencyKeys } from "../control/access/shared-keys.ts";
import type { UploadService } from "../control/builds/uploads.ts";
import { readPackets } from "../control/networks/packet-pipes.ts";
import { PacketSwitch } from "../control/networks/packet-switch.ts";
import type { Nodes } from "../control/records/nodes.ts";
import type { SandboxGuests } from "../control/lifecycle/guests.ts";
import type { AwaitResponse } from "../control/lifecycle/sandbox-traces.ts";
import { readCertificate, watchCertificate } from "../host/tls-certificate.ts";
import { createApp } from "../http/server/app.ts";
import { createGuessLimit } from "../http/kit/callers.ts";
import { createRevocations } from "../http/kit/revocations.ts";
import { createAuditWriter } from "../http/middleware/audit-writer.ts";
import { createEnvd } from "../http/envd/envd.ts";
import { createAdmit } from "../http/gateway/admission.ts";
import { withInsideEnvd } from "../http/envd/inside.ts";
import { createGateway, type Envd } from "../http/gateway/gateway.ts";
import { openForm } from "../http/page/upload-form.ts";
import { openMemberListener } from "../http/server/member-listener.ts";
import type { AppDeps, AuditPort, IssuedTokens, TokenCipher } from "../http/kit/ports.ts";
import { createPageApi } from "../http/page/page-api.ts";
import { createSandboxApi } from "../http/page/sandbox-api.ts";
import { createSandboxSockets } from "../http/page/sandbox-sockets.ts";
import { listen, type Listening } from "../http/server/server.ts";
import { createPageSessions } from "../http/page/page-sessions.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";
import { createArtifactSums } from "./artifact-sums.ts";
import { readEgressCa } from "./injected-files.ts";
import { createServicesFor } from "../http/scope/views.ts";
import { createRelay, type RelayDeps } from "./relay.ts";
import type { Closers } from "./state.ts";
import type { DaemonDeps } from "./deps.ts";
import { VOLUME_TARGET } from "../control/mounts/volume-channel.ts";
import { createRetryIfBehind } from "../control/records/catch-up.ts";
import type { VolumeServer } from "../control/mounts/volume-server.ts";
import { toFormerResponseKey } from "../../migrations/files/idempotency-keys.ts";

/** Period in which expired responses to idempotent requests are deleted. */
const SWEEP_MS = 10 * 60_000;

type ListenerDeps = RelayDeps & {
  catalog: Catalog;
  nodes: Nodes;
  catchUp: () => Promise<void>;
  queues: WorkQueues;
  store: Pick<ArtifactStore, "findDigest" | "packed">;
  services: Services;
  guests: SandboxGuests;
  health: AppDeps["health"];
  tokenCipher: TokenCipher;
  packets: Pick<PacketSwitch, "receive">;
  volumeServer: VolumeServer;
  awaitResponse?: AwaitResponse;
  backups: Backups;
  bucket: BucketService | undefined;
  debugReport: AppDeps["debugReport"];
  driver: RuntimeDriver;
  accessTokens: IssuedTokens;
  /** The tokens of `api_token_file`, which change with the file. */
  apiTokens: () => AppDeps["auth"]["tokens"];
  audit: AuditPort;
  webhooks: WebhookService;
  sandboxHistory: AppDeps["sandboxHistory"];
  uploads: UploadService;
};

/** Serves the page and the API. At shutdown, streams end before connections do. */
export async function openListeners(
  deps: DaemonDeps,
  core: ListenerDeps,
  opened: Closers,
): Promise<Listening> {
  const { transport, members, catalog, catchUp, services, guests, health, awaitResponse } = core;
  const { config, log, clock, random, metrics, version } = deps;
  const closing = new AbortController();
  const auth = {
    get tokens() {
      return core.apiTokens();
    },
    issued: core.accessTokens,
  };
  const relay = createRelay(core);
  const ownApi: Parameters<typeof createPageApi>[0] = {
    services,
    relay,
    fetch: (request, bindings) => app.fetch(request, bindings),
    findPolicy: (method, path) => app.findPolicy(method, path),
  };
  const revocations = createRevocations(auth, clock);
  const sockets = createSandboxSockets({
    revocations,
    node: { nodeId: services.nodeId, relay },
    api: createSandboxApi(ownApi),
    clock,
    random,
    log: log.child({ module: "ui" }),
  });
  closing.signal.addEventListener("abort", () => sockets.close());
  const ui = createUi({
    api: createPageApi(ownApi),
    toCommandLine: deps.toCommandLine,
    sandboxSockets: sockets,
    nodeId: services.nodeId,
    servicesFor: createServicesFor(services),
    signIns: createPageSessions({ auth, clock, random }),
    version,
    clock,
    random,
    openForm,
    log: log.child({ module: "ui" }),
    signal: closing.signal,
  });
  const idempotency = shareIdempotencyKeys(
    createIdempotencyStore(catalog, clock, toFormerResponseKey),
    {
      transport,
      members,
    },
  );
  opened.push(core.queues.every("idempotency-keys", SWEEP_MS, () => idempotency.sweep()));
  const app = createApp({
    services,
    idempotency,
    health,
    guests,
    tokenCipher: core.tokenCipher,
    relay,
    retryIfBehind: createRetryIfBehind({ members, catchUp }),
    catchUp,
    uploads: core.uploads,
    audit: core.audit,
    webhooks: core.webhooks,
    sandboxHistory: core.sandboxHistory,
    backups: core.backups,
    bucket: core.bucket,
    artifactSums: createArtifactSums({ store: core.store, sumFile: deps.bulk.sumFile }),
    egressCa: () => readEgressCa(config.ca_file),
    metrics: metrics.registry,
    ui,
    auth,
    log: log.child({ module: "http" }),
    clock,
    random,
    version,
    tracer: deps.tracer,
    awaitResponse,
    debugReport: core.debugReport,
    allowedHosts: config.allowed_hosts,
  });
  const guesses = createGuessLimit(clock);
  const gatewayGuests = withInsideEnvd({ guests, services, clock, envd: () => envd });
  const envd: Envd = createEnvd({
    guests: gatewayGuests,
    services,
    clock,
    random,
    guesses,
    revocations,
    writeAudit: createAuditWriter(core.audit, log, clock),
    log: log.child({ module: "envd" }),
    closing: closing.signal,
  });
  const gateway = createGateway({
    envd,
    guesses,
    revocations,
    admit: createAdmit({
      auth,
      clock,
      nodeId: services.nodeId,
      allowedHosts: config.allowed_hosts,
    }),
    services,
    guests: gatewayGuests,
    relay,
    clock,
    awaitResponse,
    log: log.child({ module: "gateway" }),
    ownNames: config.allowed_hosts,
  });
  const memberListener = openMemberListener(
    { app, gateway, sockets, clock },
    (target, connection, first) => {
      if (target !== VOLUME_TARGET) return readPackets(connection, first, core.packets.receive);
      connection.unshift(first);
      core.volumeServer.accept(connection);
    },
  );
  opened.push(async () => memberListener.close());
  transport.pipes?.accept((connection) => memberListener.accept(connection));
  const listening = await listenWith(deps, { app, gateway, sockets }, opened);
  opened.push(() => {
    closing.abort();
    return listening.close(LIMITS.shutdownGraceMs / 2);
  });
  return listening;
}

/** Listens on the configured address, with the configured certificate. */
async function listenWith(
  { config, log, clock, restartListener }: DaemonDeps,
  served: Pick<Parameters<typeof listen>[0], "app" | "gateway" | "sockets">,
  opened: Closers,
): Promise<Listening> {
  const { app, gateway, sockets } = served;
  const { host, port } = config.listen;
  let certificate = await readCertificate(config);
  const socketPath = join(config.data_dir, SOCKET_NAME);
  await restartListener?.close();
  const listening = await listen({
    app,
    gateway,
    sockets,
    certificate,
    host,
    port,
    socketPath,
    log,
    clock,
  });
  if (certificate !== undefined) {
    const endWatch = watchCertificate(config, { clock, log }, (next) =>
      listening.renew((certificate = next)),
    );
    opened.push(async () => endWatch());
  }
  return {
    ...listening,
    close(graceMs) {
      const closed = listening.close(graceMs);
      restartListener?.open({ host, port: listening.port, certificate });
      return closed;
    },
  };
}
