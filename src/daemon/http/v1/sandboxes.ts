import { z } from "@hono/zod-openapi";
import {
  SANDBOX_STATUSES,
  type SandboxFilter,
  type SandboxInfo,
  assertNoProblems,
  httpRuleProblems,
  isAppError,
  mayWorkIn,
  reaches,
  networkChangeSchema,
  resizeSandboxSchema,
  sandboxSettingsSchema,
  stopSandboxSchema,
  ownerFilterSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { egressRoutes } from "./egress.ts";
import {
  ForkSandbox,
  Forked,
  PauseSandbox,
  ResumeSandbox,
  RunSandbox,
  Sandbox,
  SandboxTimeout,
  StartSandbox,
  Stats,
  listSchema,
  named,
  pageSchema,
  pageQuery,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "sandboxes";
const isRunning = (description: string) => ({
  description,
  schema: Sandbox,
  headers: { Location: "/v1/sandboxes/{id} of the sandbox" },
});

const run = route(
  {
    method: "post",
    path: "/v1/sandboxes",
    role: "use",
    target: "local",
    ownership: "none",
    summary:
      "Start a sandbox from a template or snapshot. By default it starts on this node if possible",
    tag,
    body: RunSandbox,
    responses: { 201: isRunning("the sandbox is running") },
  },
  async ({ services }, c, { body }) => {
    assertNoProblems(httpRuleProblems(body.egress?.rules, "/egress/rules"));
    const context = { ...callContext(c), signal: c.req.raw.signal };
    c.set("subjectName", body.name);
    const sandbox = await services.sandboxes.run(body, context);
    c.set("subject", sandbox.sandbox_id);
    return json(sandbox, 201, { location: `/v1/sandboxes/${sandbox.sandbox_id}` });
  },
);

const ended = flag
  .optional()
  .describe(
    "includes the sandboxes that were deleted within the last day, with the reason of their end",
  );
const unanswered = z.array(z.object({ node_id: z.string(), reason: z.string() })).optional();
const word = z.string().min(1).max(256);
const listQuery = z.strictObject({
  all: ended,
  cluster: flag
    .optional()
    .describe(
      "lists the sandboxes of all nodes; those of a node in `unanswered` have `unreachable`",
    ),
  node: word
    .optional()
    .describe("only the sandboxes of this member, whichever node gets the request"),
  status: z
    .string()
    .transform((text) => text.toUpperCase().split(","))
    .pipe(z.array(z.enum(SANDBOX_STATUSES)))
    .optional()
    .describe("one or more, separated by commas"),
  label: z.string().max(4_608).optional().describe("KEY or KEY=VALUE; repeat it for more"),
  owner: ownerFilterSchema,
  template: word
    .optional()
    .describe("only the sandboxes that run on the template or snapshot with this id"),
  name: word.optional(),
  project: word.optional().describe("only the objects that this project owns"),
  started_after: z.iso.datetime({ offset: true }).optional(),
  order: z
    .enum(["newest", "oldest"])
    .optional()
    .describe("which sandboxes come first; default: the newest"),
  ...pageQuery,
});

function toFilter(c: AppContext, query: z.output<typeof listQuery>): SandboxFilter {
  const { status, label: _first, order, ...same } = query;
  const labels = c.req.queries("label");
  const given = Object.entries(same).filter(([, value]) => value !== undefined);
  return {
    ...(Object.fromEntries(given) as SandboxFilter),
    ...(status === undefined ? {} : { statuses: status }),
    ...(labels === undefined ? {} : { labels }),
    oldest_first: order === "oldest",
  };
}

const list = route(
  {
    method: "get",
    path: "/v1/sandboxes",
    role: "read",
    target: "local",
    ownership: "none",
    summary:
      "Sandboxes of this node or the cluster, newest first; all of them unless a limit is given",
    tag,
    query: listQuery,
    responses: {
      200: { description: "the sandboxes", schema: pageSchema(Sandbox).extend({ unanswered }) },
    },
  },
  async ({ services }, c, { query }) => json(await services.sandboxes.list(toFilter(c, query))),
);

/** The sandbox's own tokens, for callers who may work in it. */
async function tokensFor({ guests }: RouteDeps, c: AppContext, sandbox: SandboxInfo) {
  const isAllowed = reaches(c.get("caller").role, "use") && mayWorkIn(c.get("caller"), sandbox);
  if (!isAllowed || guests === undefined || sandbox.status === "DELETED") return {};
  try {
    const { envd, traffic } = await guests.tokens(sandbox.sandbox_id, c.get("caller"));
    return { envd_token: envd, traffic_token: traffic };
  } catch (error) {
    // A full disk cannot store a new recipient, but the operator must still see the sandbox.
    if (isAppError(error, "catalog_degraded")) return {};
    throw error;
  }
}

const info = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}",
    role: "read",
    target: "sandbox",
    ownership: "none",
    summary: "One sandbox, by its id or name",
    tag,
    query: z.strictObject({ all: ended }),
    responses: { 200: { description: "the sandbox", schema: Sandbox } },
  },
  async (deps, c, { query }) => {
    const sandbox = deps.services.sandboxes.get(param(c), { all: query.all === true });
    return json({ ...sandbox, ...(await tokensFor(deps, c, sandbox)) });
  },
);

const stats = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/stats",
    role: "read",
    target: "sandbox",
    ownership: "none",
    summary: "What a sandbox uses: processors, memory, disk and network",
    tag,
    responses: { 200: { description: "the current resource use", schema: Stats } },
  },
  async ({ services }, c) => json(await services.sandboxes.stats(param(c))),
);

const pause = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/pause",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Save a sandbox, by default with its memory, and end its process",
    tag,
    body: PauseSandbox,
    mayOmitBody: true,
    responses: { 200: { description: "the sandbox is PAUSED", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.pause(param(c), body, callContext(c))),
);

const resume = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/resume",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Resume a paused sandbox, or extend the timeout of a running sandbox",
    tag,
    body: ResumeSandbox,
    mayOmitBody: true,
    responses: {
      200: { description: "the sandbox was running already", schema: Sandbox },
      201: { description: "the sandbox runs again", schema: Sandbox },
    },
  },
  async ({ services }, c, { body }) => {
    const { sandbox, resumed } = await services.sandboxes.resume(param(c), body, callContext(c));
    return json(sandbox, resumed ? 201 : 200);
  },
);

const stop = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/stop",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "End a sandbox's processes, and keep its disk",
    tag,
    body: named("StopSandboxRequest", stopSandboxSchema),
    mayOmitBody: true,
    responses: { 200: { description: "the sandbox is STOPPED, or deleted", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.stop(param(c), body, callContext(c))),
);

const start = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/start",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary:
      "Boot a stopped sandbox from its disk, or start the pending main command of a running one",
    tag,
    body: StartSandbox,
    mayOmitBody: true,
    responses: { 200: { description: "the sandbox runs again", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.start(param(c), body, callContext(c))),
);

const resize = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/resize",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Change the processors of a running sandbox, or give it more memory",
    tag,
    body: named("ResizeSandboxRequest", resizeSandboxSchema),
    responses: { 200: { description: "the sandbox with its new size", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.resize(param(c), body, callContext(c))),
);

const fork = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/fork",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Start copies of a running sandbox, with its memory and disk",
    tag,
    body: ForkSandbox,
    mayOmitBody: true,
    responses: {
      201: { description: "a sandbox or an error for each copy", schema: listSchema(Forked) },
    },
  },
  async ({ services }, c, { body }) =>
    json({ items: await services.sandboxes.fork(param(c), body, callContext(c)) }, 201),
);

const setTimeout = route(
  {
    method: "put",
    path: "/v1/sandboxes/{id}/timeout",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Change when a sandbox ends",
    tag,
    body: SandboxTimeout,
    responses: { 200: { description: "the sandbox with its new end", schema: Sandbox } },
  },
  async ({ services }, c, { body }) => json(await services.sandboxes.setTimeout(param(c), body)),
);

const settings = route(
  {
    method: "put",
    path: "/v1/sandboxes/{id}/settings",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    summary: "Rename a sandbox, or change its restart policy",
    tag,
    body: named("SandboxSettings", sandboxSettingsSchema),
    responses: { 200: { description: "the sandbox", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.changeSettings(param(c), body)),
);

const remove = route(
  {
    method: "delete",
    path: "/v1/sandboxes/{id}",
    role: "use",
    target: "sandbox",
    deletesTarget: true,
    ownership: "sandbox",
    summary: "Delete a sandbox",
    tag,
    query: z.strictObject({
      volumes: flag
        .optional()
        .describe(
          "also deletes the sandbox's anonymous volumes, unless another sandbox needs them",
        ),
    }),
    responses: { 204: { description: "the sandbox was deleted" } },
  },
  async ({ services }, c, { query }) => {
    await services.sandboxes.delete(param(c), callContext(c), query);
    return new Response(null, { status: 204 });
  },
);

const network = route(
  {
    method: "put",
    path: "/v1/sandboxes/{id}/network",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    changesRules: true,
    summary:
      "Change a running sandbox's network rules. What the request does not name stays, but an " +
      "empty request removes all rules",
    tag,
    body: named("NetworkConfig", networkChangeSchema),
    responses: { 200: { description: "the sandbox; the rules are in force", schema: Sandbox } },
  },
  async ({ services }, c, { body }) =>
    json(await services.sandboxes.setNetwork(param(c), body, callContext(c))),
);

export const sandboxRoutes: readonly Route[] = [
  ...[run, list, info, stats, setTimeout, pause, resume, start, resize, fork, remove, network],
  stop,
  settings,
  ...egressRoutes,
];
