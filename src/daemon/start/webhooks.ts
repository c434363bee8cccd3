/** Joins the webhooks to this node's state, its metrics and the network. */
import { type Owned, errorText } from "../../domain/index.ts";
import { findReach } from "../control/records/project-reach.ts";
import { SandboxHistory } from "../control/webhooks/sandbox-history.ts";
import { startWebhooks, type Webhooks } from "../control/webhooks/webhooks.ts";
import { assertMayRequest } from "../proxy/request-guard.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";
import type { WebhookClient } from "./webhook-client.ts";

const TRIM_HISTORY_MS = 10 * 60_000;

/** Call this after the sandboxes were recovered, so that none is taken for new. */
export function openSandboxHistory(
  state: State,
  { sandboxes }: Pick<Runtime, "sandboxes">,
  opened: Closers,
): SandboxHistory {
  const { log, clock, random, nodeId, queues, catalog, hub } = state;
  const history = new SandboxHistory({ log, clock, random, nodeId, catalog }, sandboxes.list());
  const unsubscribe = hub.subscribe((event) => history.hear(event));
  opened.push(queues.every("sandbox-history", TRIM_HISTORY_MS, () => history.trim()));
  opened.push(async () => {
    unsubscribe();
    await history.save();
  });
  return history;
}

export async function openWebhooks(
  state: State,
  { sandboxes }: Pick<Runtime, "sandboxes">,
  opened: Closers,
): Promise<Pick<Webhooks, "service" | "waitingEvents">> {
  const { config, version, clock, random, metrics, nodeId, queues } = state;
  const { catalog, records, hub, transport, members, liveness, isInTouch } = state;
  const log = state.log.child({ module: "webhooks" });
  let client: WebhookClient | undefined;
  const findLimits = (owner: Owned | undefined) => ({
    node: config,
    reach: findReach(records, owner),
  });
  const webhooks = await startWebhooks({
    log,
    clock,
    random,
    nodeId,
    queues,
    catalog,
    records,
    hub,
    transport,
    members,
    liveness,
    isInTouch,
    sandboxes,
    withinLimit: state.withinLimit,
    meter: metrics.webhooks,
    assertMayCall: (owner, url) => assertMayRequest(findLimits(owner), new URL(url)),
    async post(request) {
      try {
        // Loaded at the first event, because the HTTP client would slow every start.
        const { createWebhookClient } = await import("./webhook-client.ts");
        client ??= createWebhookClient({ config, environment: process.env, version, clock, log });
        return await client.post(request, findLimits(request));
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
  return webhooks;
}
