/** Operations on webhooks. Their receiver gets the events of all other operations. */
import { Finding } from "../finding.ts";
import { OWNERS, qualify, remove, type Webhook } from "../model.ts";
import {
  changeNothing,
  isSdkRoute,
  operationsOn,
  type Action,
  type Context,
  type Operation,
} from "../operation.ts";

const MAX_WEBHOOKS = 3;

const onWebhook = operationsOn("webhooks", "webhook_not_found");
const toParams = ({ id }: Webhook): string[] => id.split("/").slice(-1);
const fitsRoute = ({ isE2b }: Webhook, { route }: Context) => isE2b === isSdkRoute(route);

const createWebhook: Operation = {
  name: "create webhook",
  weight: 4,
  routes: ["POST /v1/webhooks", "POST /e2b/events/webhooks"],
  plan({ model, dice, route, newKey: key }): Action<{ id?: string }> | undefined {
    if (Object.keys(model.webhooks).length >= MAX_WEBHOOKS) return undefined;
    const [project, isE2b] = [dice.pick(OWNERS), isSdkRoute(route)];
    const e2b = isE2b && { events: ["sandbox.lifecycle.created"], signatureSecret: key };
    return {
      caller: project,
      detail: key,
      changes: [key],
      send: (api, { receiver: { url } }) => api.send(route, { body: { name: key, url, ...e2b } }),
      refusals: () => [],
      apply(now, { id = key }) {
        now.webhooks[key] = { key, id: qualify(project, id), project, isE2b };
      },
    };
  },
};

const changeWebhook = onWebhook({
  name: "change webhook",
  weight: 3,
  routes: ["PUT /v1/webhooks/{name}", "PATCH /e2b/events/webhooks/{id}"],
  caller: "owner",
  isExclusive: true,
  accepts: fitsRoute,
  plan(webhook, { route, dice, newKey }) {
    const [field, value] = webhook.isE2b ? ["name", newKey] : ["attempts", 1 + dice.below(9)];
    const params = toParams(webhook);
    return {
      async send(api) {
        await api.send(route, { params, body: { [field]: value } });
        const stored = await api.send(route.replace(/^\w+/, "GET"), { params });
        if (stored[field] !== value) throw new Finding("webhook", JSON.stringify(stored));
      },
      apply: changeNothing,
    };
  },
});

const sendEvents = onWebhook({
  name: "send a webhook's events",
  weight: 3,
  routes: ["POST /v1/webhooks/{name}/test", "POST /v1/webhooks/{name}/retry"],
  caller: "owner",
  accepts: fitsRoute,
  plan: (webhook) => ({ params: toParams(webhook), apply: changeNothing }),
});

export const deleteWebhook = onWebhook({
  name: "delete webhook",
  weight: 3,
  routes: ["DELETE /v1/webhooks/{name}", "DELETE /e2b/events/webhooks/{id}"],
  caller: "owner",
  isRepeatable: true,
  accepts: ({ isE2b }, { route }) => isE2b || !isSdkRoute(route),
  plan: (webhook) => ({
    params: toParams(webhook),
    apply: ({ key }, model) => remove(model.webhooks, key),
  }),
});

export const WEBHOOK_OPERATIONS = [createWebhook, changeWebhook, sendEvents, deleteWebhook];
