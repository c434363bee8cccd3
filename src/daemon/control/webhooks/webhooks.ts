/**
 * Runs the webhooks on this node: watches fill the outboxes, and dispatchers empty them. Without a
 * webhook there is no timer, no record and no row.
 */
import {
  parseCarrier,
  type ClusterConfig,
  type Entry,
  findCarriedId,
  type WebhookProgress,
  type WebhookService,
} from "../../../domain/index.ts";
import type { Liveness } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import { Channel } from "./channel.ts";
import { History } from "./history.ts";
import { openLocalOutboxes, sharedOutboxes } from "./outboxes.ts";
import { shareProgress } from "./progress.ts";
import { SandboxWatch, type SandboxWatchDeps } from "./sandbox-watch.ts";
import { type ServiceDeps, createWebhookService } from "./service.ts";
import { TemplateWatch, type TemplateWatchDeps } from "./template-watch.ts";
import { WaitingEvents } from "./waiting-events.ts";
import { WebhookTable } from "./webhook-table.ts";

const SWEEP_MS = 5 * 60_000;
/** Time for running requests at the daemon's shutdown. Their events are sent again otherwise. */
const STOP_MS = 1_000;

export interface WebhooksDeps
  extends
    Omit<TemplateWatchDeps & SandboxWatchDeps, "webhooks" | "stopping">,
    Pick<ServiceDeps, "assertMayCall" | "withinLimit">,
    NodeDeps<"records" | "hub" | "transport" | "members"> {
  readonly liveness: Pick<Liveness, "isUp">;
}

export interface Webhooks {
  readonly service: WebhookService;
  readonly waitingEvents: WaitingEvents;
  /** Events that wait for each webhook, in the cluster's records and on this node. */
  backlog(): (WebhookProgress & { webhook: string; scope: string })[];
  stop(): Promise<void>;
}

/** Call this after the sandboxes were recovered, so that none is taken for deleted. */
export async function startWebhooks(given: WebhooksDeps): Promise<Webhooks> {
  const { catalog, records, hub, members, liveness, clock } = given;
  const stopping = new AbortController();
  const webhooks = new WebhookTable(records);
  const base = { ...given, webhooks, stopping: stopping.signal };
  const history = new History(base, catalog);
  await history.load();
  const deps = { ...base, history };
  const nodesUp = () => members.nodes().filter((node) => liveness.isUp(node));
  const shared = new Channel({ ...deps, outboxes: sharedOutboxes({ ...deps, nodesUp }) });
  const rows = await openLocalOutboxes(catalog, (subject) => local.plan(subject));
  const local: Channel = new Channel({ ...deps, outboxes: rows });
  const templates = new TemplateWatch(deps, shared);
  const sandboxes = new SandboxWatch(deps, local);
  const sweeps: WorkQueue = given.queues.start({
    name: "webhook-sweep",
    retry: { firstMs: SWEEP_MS, maxMs: SWEEP_MS },
    run: () =>
      Promise.all([templates.catchUp(), templates.sweep(), sandboxes.sweep()]).then(planSweep),
  });
  /** Plans a sweep while there may be something to remove. */
  const planSweep = (): void => {
    sweeps.forget();
    const hasOutboxes = () => shared.outboxes.subjects().length + rows.subjects().length > 0;
    if (!webhooks.isEmpty() || hasOutboxes())
      sweeps.addAfter(SWEEP_MS + shared.outboxes.turnMs("sweep"));
  };
  const follow = (id: string) => [shared.followWebhook(id), local.followWebhook(id)];
  let watchesTemplates = templates.isWatching;
  const toId = (entry: Entry | undefined) =>
    parseCarrier("webhook", entry?.value as ClusterConfig | undefined)?.webhook_id;
  const followChange = (id: string | undefined, before: string | undefined): void => {
    const changed = [...new Set([before ?? [], id ?? []].flat())];
    history.trim(changed);
    const work = changed.flatMap(follow);
    // Only the first and the last webhook for a kind of subjects cause a pass over those subjects.
    if (!watchesTemplates) work.push(templates.catchUp());
    watchesTemplates = templates.isWatching;
    const watchedSandboxes = sandboxes.isWatching;
    sandboxes.catchUp();
    if (watchedSandboxes && !sandboxes.isWatching) work.push(sandboxes.sweep());
    else if (before !== undefined && before !== id)
      work.push(sandboxes.sweep(local.listSubjects(before)));
    // The next sweep repeats what fails here.
    void Promise.allSettled(work).then(planSweep);
  };
  const subscriptions = [
    hub.subscribe((event) => sandboxes.hear(event)),
    catalog.subscribe((entry, previous) => {
      if (findCarriedId("webhook", entry) === undefined) templates.hear(entry);
      else followChange(toId(entry), toId(previous));
    }),
  ];
  history.trim();
  const planned = [
    ...webhooks.list().flatMap(({ webhook_id }) => follow(webhook_id)),
    shared.planAll(),
    local.planAll(),
  ];
  sandboxes.catchUp();
  void Promise.allSettled([...planned, templates.catchUp(), sandboxes.sweep()]).then(planSweep);
  const progress = shareProgress({ ...deps, shared, local });
  return {
    service: createWebhookService({ ...deps, templates, progress }),
    waitingEvents: new WaitingEvents(local),
    backlog: () =>
      Object.entries({ cluster: shared, node: local }).flatMap(([scope, { dispatchers }]) =>
        webhooks.list().flatMap(({ webhook_id, name }) => {
          const found = dispatchers.get(webhook_id)?.progress(0);
          return found === undefined ? [] : [{ ...found, webhook: name, scope }];
        }),
      ),
    async stop() {
      for (const unsubscribe of subscriptions) unsubscribe();
      void sweeps.stop();
      stopping.abort();
      const idle = new AbortController();
      void Promise.all([shared.stop(), local.stop()]).then(() => idle.abort());
      await clock.sleep(STOP_MS, { signal: idle.signal }).catch(() => undefined);
      await history.save();
    },
  };
}
