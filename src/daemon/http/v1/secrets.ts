/** Routes for secrets. No response has a value. */
import {
  createSecretSchema,
  secretSchema,
  secretUsersSchema,
  updateSecretSchema,
} from "../../../domain/index.ts";
import { API_HEADERS, json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { listSchema, named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const Secret = named("Secret", secretSchema);
const local = { target: "local", ownership: "none", tag: "secrets" } as const;
const singleRoute = { path: "/v1/secrets/{name}", ...local } as const;
const found = { description: "the secret, without its value", schema: Secret };

const create = route(
  {
    method: "post",
    replayable: false,
    path: "/v1/secrets",
    role: "write",
    ...local,
    summary: "Create a secret in the caller's project",
    body: named("CreateSecretRequest", createSecretSchema),
    responses: { 201: found },
  },
  async ({ services }, c, { body }) => {
    c.set("subject", body.name);
    return json(await services.secrets.create(body, callContext(c)), 201, {
      location: `/v1/secrets/${body.name}`,
    });
  },
);

const list = route(
  {
    method: "get",
    path: "/v1/secrets",
    role: "read",
    ...local,
    summary: "The secrets, by name",
    responses: { 200: { description: "the secrets", schema: listSchema(Secret) } },
  },
  ({ services }) => json({ items: services.secrets.list() }),
);

const info = route(
  { method: "get", role: "read", ...singleRoute, summary: "One secret", responses: { 200: found } },
  async ({ services }, c) => json(await services.secrets.get(param(c, "name"))),
);

const users = route(
  {
    method: "get",
    path: "/v1/secrets/{name}/sandboxes",
    role: "read",
    ...local,
    summary: "The sandboxes of all nodes that use a secret",
    responses: {
      200: {
        description: "the sandboxes, newest first",
        schema: named("SecretUsers", secretUsersSchema),
      },
    },
  },
  async ({ services }, c) => json(await services.secrets.listUsers(param(c, "name"))),
);

const update = route(
  {
    method: "put",
    replayable: false,
    role: "write",
    ...singleRoute,
    summary: "Set a new value, hosts or rules, which running sandboxes use within seconds",
    body: named("UpdateSecretRequest", updateSecretSchema),
    responses: { 200: found },
  },
  async ({ services }, c, { body }) => json(await services.secrets.update(param(c, "name"), body)),
);

const remove = route(
  {
    method: "delete",
    role: "write",
    ...singleRoute,
    summary: "Delete a secret, also for the sandboxes that use it",
    responses: { 204: { description: "deleted" } },
  },
  async ({ services }, c) => {
    await services.secrets.delete(param(c, "name"));
    return new Response(null, { status: 204, headers: API_HEADERS });
  },
);

export const secretRoutes: readonly Route[] = [create, list, info, users, update, remove];
