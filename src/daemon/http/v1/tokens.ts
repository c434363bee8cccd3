/** Routes for access tokens, for people and programs that use the API over TCP. */
import { z } from "zod";
import { pickFields } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { AccessTokens, CreateAccessToken, CreatedAccessToken, named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "tokens";
const gone = () => new Response(null, { status: 204 });

const list = route(
  {
    method: "get",
    path: "/v1/tokens",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Access tokens with their roles, newest first, without their secrets",
    tag,
    responses: { 200: { description: "the tokens", schema: AccessTokens } },
  },
  ({ services }) => json(services.accessTokens.list()),
);

const create = route(
  {
    method: "post",
    path: "/v1/tokens",
    role: "admin",
    target: "local",
    ownership: "none",
    replayable: false,
    summary:
      "Create an access token. Once the first token exists, requests over TCP need a token " +
      "at every node",
    tag,
    body: CreateAccessToken,
    responses: { 201: { description: "the token, shown once", schema: CreatedAccessToken } },
  },
  async ({ services }, c, { body }) => {
    c.set("subjectName", body.name);
    const made = await services.accessTokens.create(body, callContext(c));
    c.set("subjectName", made.name);
    return json(made, 201, { location: `/v1/tokens/${made.token_id}` });
  },
);

const revoke = route(
  {
    method: "delete",
    path: "/v1/tokens/{id}",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Revoke an access token, by its id or name",
    tag,
    responses: { 204: { description: "the token is revoked" } },
  },
  async ({ services }, c) => {
    await services.accessTokens.revoke(param(c), callContext(c));
    return gone();
  },
);

const reset = route(
  {
    method: "delete",
    path: "/v1/tokens",
    role: "admin",
    target: "local",
    ownership: "none",
    replayable: false,
    summary: "Delete all access tokens, so that access works as it did before the first token",
    tag,
    responses: { 204: { description: "there are no access tokens" } },
  },
  async ({ services }, c) => {
    await services.accessTokens.reset(callContext(c));
    return gone();
  },
);

const self = route(
  {
    method: "get",
    path: "/v1/caller",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The name, role and project of the caller",
    tag,
    responses: {
      200: {
        description: "the caller",
        schema: named(
          "Caller",
          z.object({
            actor: z.string(),
            role: z.string(),
            project: z.string().optional(),
            templates: z
              .array(z.string())
              .optional()
              .describe("with the role `use`: patterns of the templates that the token may run"),
          }),
        ),
      },
    },
  },
  (_deps, c) => json(pickFields(c.get("caller"), ["actor", "role", "project", "templates"])),
);

export const accessRoutes: readonly Route[] = [list, self, create, revoke, reset];
