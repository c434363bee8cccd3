/** Routes for a sandbox's HTTP rules, its upstream proxy and its requests. */
import {
  assertNoProblems,
  checkedRequestSchema,
  egressChangeSchema,
  egressRulesSchema,
  egressUpdateSchema,
  httpRuleProblems,
  loggedRequestSchema,
  requestCheckSchema,
  sandboxSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { listSchema, named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const ofSandbox = {
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  tag: "sandboxes",
} as const;
const changed = {
  description: "the sandbox; the rules are in force",
  schema: named(
    "ChangedEgress",
    sandboxSchema.extend({
      removed: egressRulesSchema
        .optional()
        .describe("the rules and the proxy that were removed; absent if the node cannot tell"),
    }),
  ),
};

const update = route(
  {
    method: "put",
    path: "/v1/sandboxes/{id}/egress",
    changesRules: true,
    replayable: false,
    ...ofSandbox,
    summary:
      "Add a list of HTTP rules to a running sandbox, or set its upstream proxy. An empty list " +
      "removes the rules, and an empty request also the proxy",
    body: named("EgressRules", egressUpdateSchema),
    responses: { 200: changed },
  },
  async ({ services }, c, { body }) => {
    assertNoProblems(httpRuleProblems(body.rules, "/rules"));
    return json(await services.sandboxes.setEgress(param(c), body, callContext(c)));
  },
);

const change = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/egress/changes",
    replayable: false,
    ...ofSandbox,
    summary: "Add or remove single HTTP rules or the upstream proxy of a running sandbox",
    body: named("EgressChange", egressChangeSchema),
    responses: { 200: changed },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.changeEgress(param(c), body, callContext(c))),
);

const check = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/egress/check",
    ...ofSandbox,
    summary: "Whether a request of the sandbox would pass, and which rule decides. Nothing is sent",
    query: checkedRequestSchema,
    responses: {
      200: { description: "the decision", schema: named("RequestCheck", requestCheckSchema) },
    },
  },
  async ({ services }, c, { query }) =>
    json(await services.sandboxes.checkRequest(param(c), query)),
);

const requests = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/requests",
    inside: "log",
    ...ofSandbox,
    summary: "The sandbox's latest requests to hosts with a secret or an HTTP rule",
    responses: {
      200: {
        description: "the requests, in the order in which they ended",
        schema: listSchema(named("LoggedRequest", loggedRequestSchema)),
      },
    },
  },
  async ({ services }, c) => json({ items: await services.sandboxes.listRequests(param(c)) }),
);

export const egressRoutes: readonly Route[] = [update, change, check, requests];
