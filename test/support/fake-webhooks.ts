/** One webhook whose receiver is down, for tests of how the page looks. */
import type { WebhookInfo, WebhookService } from "../../src/domain/index.ts";

const AT = "2026-01-01T00:00:00.000Z";
const HOOK: WebhookInfo = {
  name: "release-robot",
  origin: "https://ci.example.org",
  events: ["template.*", "sandbox.deleted"],
  attempts: 36,
  created_at: AT,
  created_by: "socket",
  pending: 3,
  failing: 1,
  dropped: 0,
  oldest_pending_at: AT,
  failures: [
    {
      event_id: "evt-1",
      type: "template.ready",
      subject: `tpl-${"a".repeat(24)}`,
      state: "retrying",
      attempts: 4,
      error: "the receiver responded with 503",
      node_id: "node-a",
      at: AT,
    },
  ],
  unanswered: [],
};

export const fakeWebhooks: WebhookService = {
  list: async () => ({ items: [HOOK], unanswered: [] }),
  info: async () => HOOK,
  listE2b: () => [],
  create: async () => HOOK,
  change: async () => HOOK,
  remove: async () => undefined,
  test: async () => ({ event_id: "evt-2", node_id: "node-a", delivered: true, duration_ms: 1 }),
};
