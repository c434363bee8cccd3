/**
 * Metrics of webhooks. The names of the operator's are labels, because there are only a few. Those
 * of projects share one label, because everybody may read metrics.
 */
import { Counter, Gauge, type Registry } from "prom-client";
import { splitName, type Clock, type WebhookProgress } from "../../domain/index.ts";

type Backlog = WebhookProgress & { readonly webhook: string; readonly scope: string };

export interface WebhookMetrics {
  attempted(webhook: string, result: string): void;
  dropped(webhook: string, reason: string): void;
  /** Sets the source of the pending events. */
  watch(backlog: () => readonly Backlog[], clock: Pick<Clock, "now">): void;
}

const toLabel = (name: string): string =>
  splitName(name).project === undefined ? name : "(projects)";

export function countWebhooks(registry: Registry, prefix: string): WebhookMetrics {
  const registers = [registry];
  let backlog: () => readonly Backlog[] = () => [];
  let now = () => 0;
  const counter = (name: string, help: string, label: string, values: readonly string[]) =>
    new Counter({
      name: prefix + name,
      help,
      labelNames: ["webhook", label],
      registers,
      collect() {
        // A series must begin at 0, or its first increase goes unseen.
        for (const { webhook } of backlog()) {
          for (const value of values) this.inc({ webhook: toLabel(webhook), [label]: value }, 0);
        }
      },
    });
  const gauge = (name: string, help: string, read: (all: readonly Backlog[]) => number) =>
    new Gauge({
      name: prefix + name,
      help,
      labelNames: ["webhook", "scope"],
      registers,
      collect() {
        this.reset();
        for (const [scope, ofScope] of Map.groupBy(backlog(), (backlog) => backlog.scope)) {
          for (const [webhook, all] of Map.groupBy(ofScope, (backlog) =>
            toLabel(backlog.webhook),
          )) {
            this.labels(webhook, scope).set(read(all));
          }
        }
      },
    });
  const attempts = counter(
    "webhook_attempts_total",
    "Requests of this node to a webhook: delivered or failed",
    "result",
    ["delivered", "failed"],
  );
  const dropped = counter(
    "webhook_dropped_total",
    "Events that this node gave up: after all attempts, or by overflow of the outbox",
    "reason",
    ["attempts", "overflow"],
  );
  gauge(
    "webhook_pending_events",
    'Events that wait: of sandboxes with scope="node"; scope="cluster" is equal on all nodes',
    (all) => all.reduce((sum, { pending }) => sum + pending, 0),
  );
  gauge(
    "webhook_oldest_pending_seconds",
    "Age of the oldest event that waits; 0 without one",
    (all) =>
      Math.max(0, ...all.map(({ oldest_pending_at: at }) => (at ? now() - Date.parse(at) : 0))) /
      1_000,
  );
  return {
    attempted: (webhook, result) => attempts.inc({ webhook: toLabel(webhook), result }),
    dropped: (webhook, reason) => dropped.inc({ webhook: toLabel(webhook), reason }),
    watch(source, clock) {
      backlog = source;
      now = () => clock.now();
    },
  };
}
