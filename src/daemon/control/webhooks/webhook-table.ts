/** Finds webhooks in this node's catalog. No lookup takes a pass over all of them. */
import {
  TIMEOUT_EVENT,
  WEBHOOKS_BY_PROJECT,
  defineIndex,
  selectIf,
  toProjectKey,
  type Owned,
  type Webhook,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

export const wantsSandboxes = ({ events }: Pick<Webhook, "events">): boolean =>
  events.some((filter) => filter === "*" || filter.startsWith("sandbox."));

export const wantsTemplates = ({ events }: Pick<Webhook, "events">): boolean =>
  events.some((filter) => !filter.startsWith("sandbox."));

const ALL = defineIndex("webhook", () => selectIf(true));
const BY_ID = defineIndex("webhook", ({ webhook_id }) => [webhook_id]);
const FOR_TEMPLATES = defineIndex("webhook", (webhook) => selectIf(wantsTemplates(webhook)));
const FOR_TIMEOUTS = defineIndex("webhook", ({ events }) =>
  selectIf(events.includes(TIMEOUT_EVENT)),
);
const FOR_SANDBOXES = defineIndex("webhook", (webhook) => selectIf(wantsSandboxes(webhook)), {
  getPosition: ({ sandboxes_since, created_at }) => sandboxes_since ?? created_at,
});

export class WebhookTable {
  readonly #records: Pick<Records, "index">;

  constructor(records: Pick<Records, "index">) {
    this.#records = records;
  }

  isEmpty = (): boolean => this.#records.index(ALL).count() === 0;

  find = (webhookId: string): Webhook | undefined =>
    this.#records.index(BY_ID).findAfter(webhookId)?.value;

  /** Lists a project's webhooks by name, or those of all owners. */
  list = (project?: string): Webhook[] =>
    project === undefined
      ? this.#records.index(ALL).list()
      : this.#records.index(WEBHOOKS_BY_PROJECT).list(project);

  /** Lists the webhooks that may see the subject: the operator's, and those of its project. */
  listFor = (subject: Owned): Webhook[] =>
    [...new Set([{}, subject].map(toProjectKey))].flatMap((key) =>
      this.#records.index(WEBHOOKS_BY_PROJECT).list(key),
    );

  wantsTemplates = (): boolean => this.#records.index(FOR_TEMPLATES).count() > 0;
  wantsTimeouts = (): boolean => this.#records.index(FOR_TIMEOUTS).count() > 0;

  /** Returns since when some webhook has wanted the events of sandboxes. */
  findSandboxesSince = (): string | undefined =>
    this.#records.index(FOR_SANDBOXES).findAfter()?.position;
}
