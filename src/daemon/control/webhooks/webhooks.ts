/**
 * Runs the webhooks on this node: watches fill the outboxes, and dispatchers empty them. Without a
 * webhook there is no timer, no record and no row.
 */
import {
  errorText,
  findCarriedId,
  type Webhook,
  type WebhookProgress,
  type WebhookService,
} from "../../../domain/index.ts";
import type { Liveness, Members, Transport } from "../../../gossip/index.ts";
import type { EventHub } from "../records/events.ts";
import type { Records } from "../records/records.ts";
import { Channel } from "./channel.ts";
import { History } from "./history.ts";
import { openLocalOutboxes, sharedOutboxes } from "./outboxes.ts";
import { shareProgress } from "./progress.ts";
import { SandboxWatch, type SandboxWatchDeps } from "./sandbox-watch.ts";
import { createWebhookService } from "./service.ts";
import { TemplateWatch, type TemplateWatchDeps } from "./template-watch.ts";

const SWEEP_MS = 5 * 60_000;
/** Time for running requests at the daemon's shutdown. Their events are sent again otherwise. */
const STOP_MS = 1_000;

export interface WebhooksDeps extends Omit<
  TemplateWatchDeps & SandboxWatchDeps,
  "webhooks" | "stopping"
> {
  readonly records: Records;
  readonly hub: EventHub;
  readonly transport: Transport;
  readonly members: Members;
  readonly liveness: Pick<Liveness, "isUp">;
}

export interface Webhooks {
  readonly service: WebhookService;
  /** Events that wait for each webhook, in the cluster's records and on this node. */
  backlog(): (WebhookProgress & { webhook: string; scope: string })[];
  stop(): Promise<void>;
}

/** Call this after the sandboxes were recovered, so that none is taken for deleted. */
export async function startWebhooks(given: WebhooksDeps): Promise<Webhooks> {
  const { catalog, records, hub, members, liveness, clock, log } = given;
  const stopping = new AbortController();
  let webhooks: readonly Webhook[] = [];
  const base = { ...given, webhooks: () => webhooks, stopping: stopping.signal };
  const history = new History(base, catalog);
  await history.load();
  const deps = { ...base, history };
  const nodesUp = () => members.nodes().filter((node) => liveness.isUp(node));
  const shared = new Channel({ ...deps, outboxes: sharedOutboxes({ ...deps, nodesUp }) });
  const rows = await openLocalOutboxes(catalog, (subject) => local.plan(subject));
  const local: Channel = new Channel({ ...deps, outboxes: rows });
  const templates = new TemplateWatch(deps, shared);
  const sandboxes = new SandboxWatch(deps, local);
  let sweepTimer: { cancel(): void } | undefined;

  /** Lets the work finish, and plans a sweep while there may be something to remove. */
  const thenSweep = async (work: Promise<void>[]): Promise<void> => {
    await Promise.all(work).catch((error: unknown) => {
      log.debug("the outboxes are checked again later", { reason: errorText(error) });
    });
    sweepTimer?.cancel();
    const left = webhooks.length + shared.outboxes.subjects().length + rows.subjects().length;
    if (left === 0 || stopping.signal.aborted) return;
    sweepTimer = clock.after(SWEEP_MS + shared.outboxes.turnMs("sweep"), () => {
      void thenSweep([templates.catchUp(), templates.sweep(), sandboxes.sweep()]);
    });
  };
  const followWebhooks = (): void => {
    webhooks = [...records.list("webhook")];
    history.trim();
    const planned = [shared.followWebhooks(), local.followWebhooks()];
    sandboxes.catchUp();
    void thenSweep([...planned, templates.catchUp(), sandboxes.sweep()]);
  };
  const subscriptions = [
    hub.subscribe((event) => sandboxes.hear(event)),
    catalog.subscribe((entry) => {
      if (findCarriedId("webhook", entry) !== undefined) followWebhooks();
      else templates.hear(entry);
    }),
  ];
  followWebhooks();
  const progress = shareProgress({ ...deps, shared, local });
  return {
    service: createWebhookService({ ...deps, templates, progress }),
    backlog: () =>
      Object.entries({ cluster: shared, node: local }).flatMap(([scope, { dispatchers }]) =>
        webhooks.flatMap(({ webhook_id, name }) => {
          const found = dispatchers.get(webhook_id)?.progress(0);
          return found === undefined ? [] : [{ ...found, webhook: name, scope }];
        }),
      ),
    async stop() {
      for (const unsubscribe of subscriptions) unsubscribe();
      sweepTimer?.cancel();
      stopping.abort();
      const idle = new AbortController();
      void Promise.all([shared.stop(), local.stop()]).then(() => idle.abort());
      await clock.sleep(STOP_MS, { signal: idle.signal }).catch(() => undefined);
      await history.save();
    },
  };
}
