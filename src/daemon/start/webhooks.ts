/** Joins the webhooks to this node's state, its metrics and the network. */
import { errorText, type WebhookService } from "../../domain/index.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import { findReach } from "../control/records/project-reach.ts";
import { SandboxHistory } from "../control/webhooks/sandbox-history.ts";
import { startWebhooks } from "../control/webhooks/webhooks.ts";
import type { DaemonDeps } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";
import type { WebhookClient } from "./webhook-client.ts";

const TRIM_HISTORY_MS = 10 * 60_000;

/** Call this after the sandboxes were recovered, so that none is taken for new. */
export function openSandboxHistory(
  deps: DaemonDeps,
  { catalog, hub, queues }: State,
  { sandboxes }: Pick<Runtime, "sandboxes">,
  opened: Closers,
): SandboxHistory {
  const { config, clock, random, log } = deps;
  const history = new SandboxHistory(
    { catalog, nodeId: config.node_id, clock, random, log },
    sandboxes.list(),
  );
  const unsubscribe = hub.subscribe((event) => history.hear(event));
  opened.push(queues.every("sandbox-history", TRIM_HISTORY_MS, () => history.trim()));
  opened.push(async () => {
    unsubscribe();
    await history.save();
  });
  return history;
}

export async function openWebhooks(
  { config, clock, random, metrics, version, log: root }: DaemonDeps,
  { catalog, records, hub, cluster, mounts, queues }: State,
  { sandboxes }: Pick<Runtime, "sandboxes">,
  opened: Closers,
): Promise<WebhookService> {
  const log = root.child({ module: "webhooks" });
  const { transport, members, liveness } = cluster;
  let client: WebhookClient | undefined;
  const webhooks = await startWebhooks({
    catalog,
    records,
    hub,
    sandboxes,
    transport,
    members,
    liveness,
    queues,
    clock,
    random,
    log,
    nodeId: config.node_id,
    meter: metrics.webhooks,
    isInTouch: () => whyOutOfTouch({ cluster, mounts }) === "",
    async post(request) {
      try {
        // Loaded at the first event, because the HTTP client would slow every start.
        const { createWebhookClient } = await import("./webhook-client.ts");
        const caFile = config.registry_ca_file;
        client ??= createWebhookClient({ caFile, environment: process.env, version, clock, log });
        return await client.post(request, findReach(records, request));
      } catch (error) {
        return { error: errorText(error) };
      }
    },
  });
  metrics.webhooks.watch(() => webhooks.backlog(), clock);
  opened.push(async () => {
    await webhooks.stop();
    await client?.close();
  });
  return webhooks.service;
}
