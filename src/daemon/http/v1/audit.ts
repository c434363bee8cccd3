/** Routes for the audit trail of all nodes. */
import { z } from "zod";
import { LIMITS, auditTime } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { count, route, type Route } from "../kit/route.ts";
import { AuditTrailPage, AuditTrailReport } from "./schemas.ts";

const tag = "audit";
const text = z.string().min(1).max(256).optional();
const node = text.describe("only this node's rows; self: the node that receives the request");
const position = z.string().min(1).max(16_384).optional();
const time = z.string().min(1).max(64).optional();

const search = route(
  {
    method: "get",
    path: "/v1/audit",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Who did what, from where and at which node: all changes, rejected requests and sign-ins",
    tag,
    query: z.strictObject({
      since: time.describe("an age such as 2h or 7d, or a date"),
      until: time.describe("an age such as 2h or 7d, or a date"),
      actor: text.describe("part of the caller's name"),
      action: text.describe("part of the action, such as DELETE or /v1/templates"),
      subject: text.describe("part of the id or name of what was changed"),
      result: text.describe("part of the result: ok or an error code"),
      node,
      limit: count(1, LIMITS.auditPage).optional(),
      next_token: position,
      after: position.describe("read_to of an earlier response: returns the rows written since"),
    }),
    responses: { 200: { description: "the rows", schema: AuditTrailPage } },
  },
  async ({ services, clock }, _c, { query }) => {
    const { since, until, ...rest } = query;
    const now = clock.now();
    const times = {
      ...(since === undefined ? {} : { since: auditTime(since, now, "since") }),
      ...(until === undefined ? {} : { until: auditTime(until, now, "until") }),
    };
    return json(await services.audit.search({ ...rest, ...times }));
  },
);

const verify = route(
  {
    method: "get",
    path: "/v1/audit/verification",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Check every node's audit trail for changed and missing rows",
    tag,
    query: z.strictObject({ node }),
    responses: { 200: { description: "the result for each node", schema: AuditTrailReport } },
  },
  async ({ services }, _c, { query }) => json(await services.audit.verify(query.node)),
);

export const auditRoutes: readonly Route[] = [search, verify];
