/** Routes for webhooks in E2B's form. They are webhooks of the cluster, whose name is their id. */
import {
  AppError,
  createWebhookSchema,
  e2bWebhookSchema,
  type E2bWebhook,
  type WebhookService,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody } from "./body.ts";
import type { E2bDeps, E2bRoute } from "./route.ts";

const settingsSchema = e2bWebhookSchema.extend({ url: createWebhookSchema.shape.url });

/** Never has the secret. */
const webhookView = ({ name: id, project = "default", url, created_at, e2b }: E2bWebhook) => ({
  id,
  teamId: project,
  name: e2b.name,
  createdAt: created_at,
  url,
  enabled: e2b.enabled,
  events: e2b.events,
});

/** @throws AppError webhook_not_found */
function find(webhooks: WebhookService, id: string): E2bWebhook {
  const found = webhooks.listE2b().find(({ name }) => name === id);
  if (found !== undefined) return found;
  throw new AppError("webhook_not_found", `webhook ${JSON.stringify(id)} not found`);
}

const route = (
  method: E2bRoute["method"],
  path: string,
  handle: (webhooks: WebhookService, c: AppContext, deps: E2bDeps) => Promise<Response> | Response,
): E2bRoute => ({
  method,
  path: `/events/webhooks${path}`,
  // Also for reading, because an address may be a secret.
  role: "admin",
  projectRole: "write",
  target: "local",
  ownership: "none",
  replayable: false,
  handle(deps, c) {
    if (deps.webhooks === undefined) throw new AppError("not_found", "this node has no webhooks");
    return handle(deps.webhooks, c, deps);
  },
});

export const webhookRoutes: readonly E2bRoute[] = [
  route("post", "", async (webhooks, c, { random }) => {
    const schema = settingsSchema.extend({ enabled: settingsSchema.shape.enabled.default(true) });
    const { url, ...settings } = await readE2bBody(c, schema);
    const name = random.uuid();
    c.set("subject", name);
    await webhooks.create({ name, url, e2b: e2bWebhookSchema.parse(settings) }, callContext(c));
    return json(webhookView(find(webhooks, name)), 201);
  }),
  route("get", "", (webhooks) => json(webhooks.listE2b().map(webhookView))),
  route("get", "/{id}", (webhooks, c) => json(webhookView(find(webhooks, param(c))))),
  route("patch", "/{id}", async (webhooks, c) => {
    const { url, ...settings } = await readE2bBody(c, settingsSchema.partial());
    const { name, e2b } = find(webhooks, param(c));
    await webhooks.change(name, { url, e2b: e2bWebhookSchema.parse({ ...e2b, ...settings }) });
    return json(webhookView(find(webhooks, name)));
  }),
  route("delete", "/{id}", async (webhooks, c) => {
    await webhooks.remove(find(webhooks, param(c)).name);
    return json({});
  }),
];
