/**
 * Routes to the processes of sandboxes. They show everything that is in a
 * sandbox, so reading needs a token as well if tokens are configured.
 */
import { z } from "@hono/zod-openapi";
import {
  AppError,
  LIMITS,
  changeProcessSchema,
  processEventSchema,
  processRowSchema,
  processSchema,
  startProcessSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { BYTES, LINES, guestRoute, onResponseEnd, requireGuests } from "./guest-routes.ts";
import { type AppContext, listenerKind } from "../kit/ports.ts";
import { type Route, flag, param, route } from "../kit/route.ts";
import { listSchema, named } from "./schemas.ts";
import { borrowBody } from "../kit/upload.ts";
import { leaseRoute } from "./leases.ts";
import { outputResponse } from "./process-output.ts";
import { Config, readConfigAndState } from "./sandbox-configs.ts";
import { unlessMissing } from "../scope/project-scope.ts";
import { attachmentRoute } from "./attachments.ts";

const tag = "sandboxes";

const Process = named("Process", processSchema);
const Event = named("ProcessEvent", processEventSchema);
const processPath = "/v1/sandboxes/{id}/processes/{pid}";

const readPid = (c: AppContext): number => {
  const pid = Number(param(c, "pid"));
  if (Number.isInteger(pid) && pid > 0 && pid < 2 ** 32) return pid;
  throw new AppError("invalid_request", "a process is named by its number");
};

const streamed = { 200: { description: "one event per line", contentType: LINES, schema: Event } };

const start = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/processes",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Run a command in a sandbox, and stream its output",
    tag,
    body: named("StartProcessRequest", startProcessSchema),
    maxBodyBytes: LIMITS.commandBodyBytes,
    responses: streamed,
  },
  async (deps, c, { body }) => {
    // Only the program: its arguments may be secrets.
    c.set("object", body.command[0] ?? "");
    const guests = requireGuests(deps);
    const client = body.main === true ? guests.attach(param(c)) : undefined;
    // Nothing cuts a Unix socket, unless the daemon stops.
    const mayReturn = () => listenerKind(c) !== "unix" || deps.streams.closing.aborted;
    if (client !== undefined) onResponseEnd(c, () => client.detach({ mayReturn: mayReturn() }));
    return outputResponse(deps, c, await guests.start(param(c), body));
  },
);

const list = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/processes",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Processes that were started in a sandbox by this API",
    tag,
    responses: { 200: { description: "the processes", schema: listSchema(Process) } },
  },
  async (deps, c) => json({ items: await requireGuests(deps).listProcesses(param(c)) }),
);

const attach = route(
  {
    method: "get",
    path: `${processPath}/output`,
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Stream the output of a running process, from now on",
    tag,
    responses: streamed,
  },
  async (deps, c) =>
    outputResponse(deps, c, await requireGuests(deps).process(param(c), readPid(c))),
);

const input = route(
  {
    method: "post",
    path: `${processPath}/input`,
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Stream the request's body to a process as its input",
    tag,
    query: z.strictObject({ end: flag.optional().describe("ends the input after the body") }),
    upload: { type: BYTES, interactive: true },
    responses: { 204: { description: "the process has read the input, or has ended" } },
  },
  async (deps, c, { query }) => {
    const process = await requireGuests(deps).process(param(c), readPid(c));
    for await (const part of borrowBody(c)) if (!(await process.write(part))) break;
    if (query.end === true) process.endInput();
    return new Response(null, { status: 204 });
  },
);

const change = route(
  {
    method: "put",
    path: processPath,
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Send a signal to a process, or change the size of its terminal",
    tag,
    body: named("ChangeProcessRequest", changeProcessSchema),
    responses: { 204: { description: "the signal or the new size was sent" } },
  },
  async (deps, c, { body }) => {
    const process = await requireGuests(deps).process(param(c), readPid(c));
    if (body.terminal !== undefined) process.resize(body.terminal);
    if (body.signal !== undefined) process.signal(body.signal, { group: true });
    return new Response(null, { status: 204 });
  },
);

const kill = route(
  {
    method: "delete",
    path: processPath,
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Kill a process and everything that it has started",
    tag,
    responses: {
      204: {
        description:
          "the processes were killed, had already ended, or will be killed when the sandbox resumes",
      },
    },
  },
  async (deps, c) => {
    await requireGuests(deps).kill(param(c), readPid(c));
    return new Response(null, { status: 204 });
  },
);

const top = route(
  {
    method: "get",
    path: "/v1/sandboxes/{id}/top",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "All processes of a sandbox, whoever has started them",
    tag,
    responses: {
      200: {
        description: "the processes",
        schema: listSchema(named("ProcessRow", processRowSchema)),
      },
    },
  },
  async (deps, c) =>
    json({ items: await (await requireGuests(deps).access(param(c))).listAllProcesses() }),
);

const startMain = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/main",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary:
      "Start the main command of a stopped sandbox, or a pending main command, and stream its output",
    tag,
    headers: { Prefer: "return=representation adds `config` to the first event" },
    responses: {
      200: {
        ...streamed[200],
        schema: processEventSchema.extend({
          config: Config.optional().describe("after the start; absent if the sandbox is gone"),
        }),
      },
    },
  },
  async (deps, c) => {
    const process = await requireGuests(deps).startPendingMain(param(c));
    const config = /\breturn=representation\b/i.test(c.req.header("prefer") ?? "")
      ? unlessMissing("sandbox_not_found", () => readConfigAndState(deps, c))
      : undefined;
    return outputResponse(deps, c, process, { config });
  },
);

export const processRoutes: readonly Route[] = [
  // Before the route of input, whose pattern matches too.
  attachmentRoute,
  ...[start, list, attach, input, change, top, startMain],
  kill,
  leaseRoute,
];
