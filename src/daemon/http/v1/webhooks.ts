/** Routes for webhooks, which notify other programs about templates, snapshots and sandboxes. */
import {
  AppError,
  changeWebhookSchema,
  createWebhookSchema,
  createdWebhookSchema,
  webhookInfoSchema,
  webhookListSchema,
  webhookTestSchema,
  webhookViewSchema,
  type WebhookService,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { RouteDeps } from "../kit/ports.ts";
import { param, route, type Route } from "../kit/route.ts";
import { named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "webhooks";
const path = "/v1/webhooks/{name}";

function requireWebhooks({ webhooks }: RouteDeps): WebhookService {
  if (webhooks !== undefined) return webhooks;
  throw new AppError("webhook_not_found", "this server has no webhooks");
}

const list = route(
  {
    method: "get",
    path: "/v1/webhooks",
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "Webhooks with their waiting events and their last failure, without their secrets",
    tag,
    responses: {
      200: { description: "the webhooks", schema: named("WebhookList", webhookListSchema) },
    },
  },
  async (deps) => json(await requireWebhooks(deps).list()),
);

const create = route(
  {
    method: "post",
    path: "/v1/webhooks",
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    replayable: false,
    summary:
      "Create a webhook for the whole cluster, or for the caller's project. It receives events from now on",
    tag,
    body: named("CreateWebhookRequest", createWebhookSchema),
    responses: {
      201: { description: "the webhook", schema: named("CreatedWebhook", createdWebhookSchema) },
    },
  },
  async (deps, c, { body }) => {
    c.set("subject", body.name);
    const made = await requireWebhooks(deps).create(body, callContext(c));
    c.set("object", made.origin);
    return json(made, 201, { location: `/v1/webhooks/${made.name}` });
  },
);

const info = route(
  {
    method: "get",
    path,
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "One webhook with its latest failures, from all nodes",
    tag,
    responses: {
      200: { description: "the webhook", schema: named("WebhookInfo", webhookInfoSchema) },
    },
  },
  async (deps, c) => json(await requireWebhooks(deps).info(param(c, "name"))),
);

const change = route(
  {
    method: "put",
    path,
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "Change the given settings of a webhook. Waiting events stay, and are tried at once",
    tag,
    body: named("ChangeWebhookRequest", changeWebhookSchema),
    responses: { 200: { description: "the webhook", schema: named("Webhook", webhookViewSchema) } },
  },
  async (deps, c, { body }) => {
    const changed = await requireWebhooks(deps).change(param(c, "name"), body);
    c.set("object", changed.origin);
    return json(changed);
  },
);

const remove = route(
  {
    method: "delete",
    path,
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "Delete a webhook, and the events that wait for it",
    tag,
    responses: { 204: { description: "the webhook is deleted" } },
  },
  async (deps, c) => {
    await requireWebhooks(deps).remove(param(c, "name"));
    return new Response(null, { status: 204 });
  },
);

const test = route(
  {
    method: "post",
    path: `${path}/test`,
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "Send the event webhook.test from this node, once",
    tag,
    responses: {
      200: {
        description: "whether it was delivered",
        schema: named("WebhookTest", webhookTestSchema),
      },
    },
  },
  async (deps, c) => json(await requireWebhooks(deps).test(param(c, "name"))),
);

const retry = route(
  {
    method: "post",
    path: `${path}/retry`,
    role: "admin",
    projectRole: "write",
    target: "local",
    ownership: "none",
    summary: "Retry the waiting events now, without their backoff",
    tag,
    responses: { 204: { description: "the events are being retried" } },
  },
  async (deps, c) => {
    await requireWebhooks(deps).change(param(c, "name"), {});
    return new Response(null, { status: 204 });
  },
);

export const webhookRoutes: readonly Route[] = [list, create, info, change, remove, test, retry];
