/** Pages about templates and jobs. */
import type { ShownLog } from "../fragments/log-view.ts";
import type { Hono } from "hono";
import { describeStatus, maySee } from "../../domain/index.ts";
import type { Services } from "../../domain/index.ts";
import { pagePath } from "./addresses.ts";
import { describeTemplateDisk } from "../models/template-disk.ts";
import { commandLines } from "../models/command-lines.ts";
import { MAX_COUNTED, PAGE_ROWS } from "../models/paging.ts";
import { templateTitle } from "../fragments/template-head.ts";
import { jobTitle } from "../fragments/job-head.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { jobPage } from "../pages/job.ts";
import { TEMPLATE_COLUMNS, jobsPage, listJobColumns, templatesPage } from "../pages/list.ts";
import { templatePage } from "../pages/template.ts";
import {
  findJob,
  findVisibleLeader,
  nameOfJob,
  createNames,
  unlessRefused,
} from "../models/lookups.ts";
import { findLineage } from "../models/snapshots.ts";
import { status } from "../frame/status.ts";
import { type SortRequest, readSorting } from "../models/sorting.ts";

const MAX_LOG_LINES = 500;

function readFilter<Row>(c: UiContext, sorting: SortRequest<Row>) {
  const text = (c.req.query("text") ?? "").slice(0, 200);
  const state = (c.req.query("status") ?? "").slice(0, 40);
  const label = (c.req.query("label") ?? "").slice(0, 4_400);
  const limit = Number(c.req.query("limit") ?? PAGE_ROWS);
  const token = c.req.query("next_token");
  const request = {
    limit: Number.isInteger(limit) && limit > 0 ? Math.min(limit, 200) : PAGE_ROWS,
    count_up_to: MAX_COUNTED,
    order: sorting.order,
    ...(text === "" ? {} : { text }),
    ...(state === "" ? {} : { status: state }),
    ...(label === "" ? {} : { label }),
    ...(token === undefined ? {} : { next_token: token }),
  };
  return { text, status: state, label, path: pagePath(c), sorting, request };
}

/** Returns the latest lines of a job's log, or nothing if the job was deleted. */
async function readLog(services: Services, jobId: string, last: number): Promise<ShownLog> {
  if (findJob(services, jobId) === undefined) return { items: [], read_to: "", unanswered: [] };
  const log = await services.jobs.log(jobId, { last: last + 1 });
  return { ...log, items: log.items.slice(-last), hasOlder: log.items.length > last };
}

/** Returns the create request without its request id, which is new each time. Blank if there is none. */
function requestText(services: Services, id: string): string {
  const request = unlessRefused(() => services.templates.storedRequest(id));
  return request ? JSON.stringify({ ...request, request_id: undefined }, undefined, 2) : "";
}

export function registerTemplates(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/templates", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const filter = readFilter(c, readSorting(pagePath(c), TEMPLATE_COLUMNS));
    const json = new URL(c.req.url);
    json.searchParams.set("kind", "template");
    // The API has one order, and refuses the tokens of others.
    json.searchParams.delete("sort");
    if (filter.sorting.order !== undefined) json.searchParams.delete("next_token");
    return ui.show(c, {
      title: "Templates",
      tone: "idle",
      section: "templates",
      jsonUrl: `/v1/templates${json.search}`,
      command: commandLines.templates(),
      body: templatesPage(
        services.templates.list({ ...filter.request, kind: "template" }),
        filter,
        visitor,
      ),
    });
  });
  app.get("/templates/:id", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const template = services.templates.get(c.req.param("id"));
    if (template.kind === "snapshot") {
      return c.redirect(`/ui/snapshots/${template.template_id}${new URL(c.req.url).search}`, 303);
    }
    const url = `/v1/templates/${template.template_id}`;
    const job = findJob(services, template.job_id);
    const log = await readLog(services, template.job_id, MAX_LOG_LINES);
    const name = templateTitle(template);
    return ui.show(c, {
      title: name,
      tone: status(describeStatus(template)).tone,
      section: "templates",
      jsonUrl: url,
      command: commandLines.template(template.template_id),
      body: templatePage({
        disk: await describeTemplateDisk(services, template.template_id),
        template,
        job,
        log,
        request: requestText(services, template.template_id),
        leader: findVisibleLeader(services, template),
        lineage: findLineage(services, template.template_id),
        names: createNames(services),
        swarms: services.artifacts.swarms(),
        isOwn: maySee(c.get("access").caller, template),
        isStandalone: services.nodes.list().length < 2,
        visitor: visitor,
      }),
    });
  });
  app.get("/jobs", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const filter = readFilter(c, readSorting(pagePath(c), listJobColumns(visitor.now), "-started"));
    return ui.show(c, {
      title: "Jobs",
      tone: "idle",
      section: "jobs",
      jsonUrl: "/v1/jobs",
      command: commandLines.jobs(),
      body: jobsPage(services.jobs.list(filter.request), nameOfJob(services), filter, visitor.now),
    });
  });
  app.get("/jobs/:id", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const job = services.jobs.get(c.req.param("id"));
    const limit = c.req.query("log") === "all" ? 100_000 : MAX_LOG_LINES;
    const log = await readLog(services, job.job_id, limit);
    return ui.show(c, {
      title: jobTitle(job),
      tone: status(job.status).tone,
      section: "jobs",
      jsonUrl: `/v1/jobs/${job.job_id}`,
      command: commandLines.watch(job),
      body: jobPage(job, log, visitor),
    });
  });
}
