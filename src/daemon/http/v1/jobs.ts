import { z } from "@hono/zod-openapi";
import {
  JOB_STATUSES,
  LIMITS,
  isActiveJob,
  type ChangeEvent,
  type JobInfo,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { followOthers, parseEventId } from "../../control/jobs/other-lines.ts";
import type { EventSink, RouteDeps } from "../kit/ports.ts";
import { count, param, route, type Route } from "../kit/route.ts";
import { Job, JobLogEntry, pageSchema, pageQuery, statusQuery } from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "jobs";

const list = route(
  {
    method: "get",
    path: "/v1/jobs",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Jobs, newest first",
    tag,
    query: z.strictObject({
      ...pageQuery,
      status: statusQuery(JOB_STATUSES).optional(),
      template_id: z.string().max(256).optional().describe("only of this template, by id or name"),
    }),
    responses: { 200: { description: "one page of jobs", schema: pageSchema(Job) } },
  },
  ({ services }, _c, { query }) => json(services.jobs.list(query)),
);

const info = route(
  {
    method: "get",
    path: "/v1/jobs/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One job with its progress",
    tag,
    responses: { 200: { description: "the job", schema: Job } },
  },
  ({ services }, c) => json(services.jobs.get(param(c))),
);

const FRAME_BY_EVENT: Partial<Record<ChangeEvent["type"], string>> = {
  job: "job",
  "job-progress": "progress",
  "job-log": "log",
};

/**
 * Streams the events of one job. `job` and `progress` contain the job's state at the time of
 * sending, because only the latest state matters. `log` contains a log line from any node that
 * worked on the job. `end` follows the job's end.
 */
function follow(deps: RouteDeps, jobId: string, last: string | undefined, sink: EventSink) {
  const { services } = deps;
  let ended = false;
  const current = (): JobInfo | undefined => {
    try {
      return services.jobs.get(jobId);
    } catch {
      return undefined;
    }
  };
  const after = parseEventId(last ?? "");
  const others = followOthers(services, jobId, after.readTo, (line) =>
    send("log", services.events.lastId(), line),
  );
  const send = (event: string, id: string, data: unknown): void =>
    sink.send({ event, id: others.idAt(id), data });
  const finish = async (job: JobInfo | undefined, id: string): Promise<void> => {
    ended = true;
    await others.poll({ isLast: true });
    send("end", id, job ?? { job_id: jobId, deleted: true });
    sink.end();
  };
  const relay = (event: ChangeEvent): void => {
    const name = FRAME_BY_EVENT[event.type];
    if (ended || name === undefined || event.subject !== jobId) return;
    if (name === "log") return send(name, event.id, event.data);
    const job = current();
    if (job !== undefined) send(name, event.id, job);
    void (job === undefined || !isActiveJob(job) ? finish(job, event.id) : others.poll());
  };
  const missed = last === undefined ? undefined : services.events.since(after.event);
  // The ring has the lines since the caller's last event. Everything else is in the current state.
  if (missed === undefined) {
    send("snapshot", services.events.lastId(), current());
  } else {
    for (const event of missed) if (event.type === "job-log") relay(event);
    send("job", services.events.lastId(), current());
  }
  const now = current();
  void (now === undefined || !isActiveJob(now)
    ? finish(now, services.events.lastId())
    : others.poll());
  return services.events.subscribe(relay);
}

const events = route(
  {
    method: "get",
    path: "/v1/jobs/{id}/events",
    role: "read",
    target: "local",
    ownership: "none",
    summary:
      "Stream a job's events: first `snapshot`, then `job`, `progress` and `log`, and " +
      "finally `end`",
    tag,
    headers: { "Last-Event-ID": "id of the last received event" },
    responses: { 200: { description: "server-sent events", contentType: "text/event-stream" } },
  },
  (deps, c) => {
    const job = deps.services.jobs.get(param(c));
    const after = c.req.header("last-event-id");
    return deps.streams.open(c, (sink) => follow(deps, job.job_id, after, sink));
  },
);

const logPage = z.object({
  items: z.array(JobLogEntry),
  read_to: z
    .string()
    .describe("how far each node's lines were read; pass it as `after` to continue"),
  unanswered: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .describe("nodes that may have more lines but did not respond"),
});

const log = route(
  {
    method: "get",
    path: "/v1/jobs/{id}/log",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The job's log lines from all nodes that worked on it, oldest first",
    tag,
    query: z.strictObject({
      after: z
        .string()
        .max(8_192)
        .regex(
          /^(\d{1,15}|([^&=]+=\d{1,15}(&|$))*)$/,
          "must be the read_to of a page, or a sequence",
        )
        .optional()
        .describe("the `read_to` of the previous page, or a line's sequence"),
      limit: count(1, LIMITS.jobLogLines).optional(),
      node: z
        .string()
        .min(1)
        .max(256)
        .optional()
        .describe("only the lines that one node keeps; the value is that node's id or address"),
    }),
    responses: { 200: { description: "the lines", schema: logPage } },
  },
  async ({ services }, c, { query }) => json(await services.jobs.log(param(c), query)),
);

const cancel = route(
  {
    method: "post",
    path: "/v1/jobs/{id}/cancel",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Cancel a job, which then ends as FAILED",
    tag,
    responses: { 202: { description: "the job, which is being cancelled", schema: Job } },
  },
  async ({ services }, c) => json(await services.jobs.cancel(param(c), callContext(c)), 202),
);

export const jobRoutes: readonly Route[] = [list, info, events, log, cancel];
