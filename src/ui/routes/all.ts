/**
 * The status page's application, mounted at `/ui`. Every page works without script, with links,
 * forms, and a redirect after each POST. Clients that request JSON are sent to the API.
 */
import { Hono } from "hono";
import { csrf } from "hono/csrf";
import { HTTPException } from "hono/http-exception";
import { secureHeaders } from "hono/secure-headers";
import {
  describeStatus,
  AppError,
  callerKey,
  errorText,
  isAppError,
  isActiveJob,
  maySee,
  type Caller,
} from "../../domain/index.ts";
import type { JobLogPage, Services } from "../../domain/index.ts";
import { registerAccess } from "./access.ts";
import { registerActions } from "./actions.ts";
import { pagePath, streamUrl, redirectToJson } from "./addresses.ts";
import { isOfProject } from "../frame/access.ts";
import { loadAssets, type Asset, type Assets } from "../frame/assets.ts";
import { registerBundles } from "./bundles.ts";
import { registerClusterActions } from "./cluster.ts";
import { commandLines } from "../models/command-lines.ts";
import { MAX_COUNTED, PAGE_ROWS, takeListPage } from "../models/paging.ts";
import { registerCompat } from "./compat.ts";
import { registerEdits } from "./edits.ts";
import { templateTitle } from "../fragments/template-head.ts";
import { jobTitle } from "../fragments/job-head.ts";
import { favicon, isTone } from "../frame/icons.ts";
import type { Ui, UiContext, UiDependencies, UiEnv } from "./context.ts";
import { layout, type PageContext } from "../frame/layout.ts";
import { helpPage } from "../pages/help.ts";
import { jobPage } from "../pages/job.ts";
import { TEMPLATE_COLUMNS, jobsPage, listJobColumns, templatesPage } from "../pages/list.ts";
import { clusterPage } from "../pages/cluster.ts";
import { NODE_COLUMNS, nodePage, nodesPage } from "../pages/nodes.ts";
import { overviewPage } from "../pages/overview.ts";
import { problemPage } from "../pages/problem.ts";
import { templatePage } from "../pages/template.ts";
import { registerNewestSandboxes, renderNewestSandboxes } from "./newest-sandboxes.ts";
import { showProjectOverview } from "./project-overview.ts";
import { registerRedo } from "./redo.ts";
import { allTags, findJob, findVisibleLeader, nameOfJob } from "../live/regions.ts";
import { createNames, findTemplate } from "../live/names.ts";
import { registerRetention } from "./retention.ts";
import { openSession } from "../frame/session.ts";
import { assertMayChange, findAccess, findVisitor, registerSignIn, turnAway } from "./sign-in.ts";
import { registerSandboxActions } from "./sandbox-actions.ts";
import { registerSandboxFiles } from "./sandbox-files.ts";
import { loadSandboxList, registerSandboxes } from "./sandboxes.ts";
import { registerSnapshotActions } from "./snapshot-actions.ts";
import { findLineage, registerSnapshots } from "./snapshots.ts";
import { nodeStatus, status } from "../frame/status.ts";
import { registerStorage } from "./storage.ts";
import { registerUsage } from "./usage.ts";
import { registerTags } from "./tags.ts";
import { noticeText } from "../models/templates.ts";
import { sandboxNoticeText } from "../pages/sandbox-actions.ts";
import { roleSheet } from "./action-roles.ts";
import { createVisitorServices } from "./visitor-services.ts";
import { registerHistory } from "./history.ts";
import { registerDoctor } from "./doctor.ts";
import { registerProjects } from "./projects.ts";
import { registerRecovery } from "./recovery.ts";
import { registerNetworks } from "./networks.ts";
import { registerSecrets } from "./secrets.ts";
import { registerVolumes } from "./volumes.ts";
import { registerWebhooks } from "./webhooks.ts";
import { registerRun } from "./run.ts";
import { registerSelection } from "./selection.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { nodeUse } from "../fragments/node-use.ts";
import { registerWhy } from "./why.ts";
import { type SortRequest, readSorting } from "../models/sorting.ts";

const POLICY = {
  defaultSrc: ["'none'"],
  scriptSrc: ["'self'"],
  styleSrc: ["'self'"],
  imgSrc: ["'self'", "data:"],
  connectSrc: ["'self'"],
  formAction: ["'self'"],
  baseUri: ["'none'"],
  frameAncestors: ["'none'"],
  requireTrustedTypesFor: ["'script'"],
  trustedTypes: ["htmx", "default"],
};

const MAX_LOG_LINES = 500;

const findOlderLog = (jobId: string, log: { readonly items: readonly unknown[] }) =>
  log.items.length === MAX_LOG_LINES ? `/ui/jobs/${jobId}?log=all` : undefined;
const CLUSTER_TOPICS = /^(?:overview|cluster|compat)(?::|$)/;

const toAssetUrls = (assets: Assets): PageContext["assetUrls"] => ({
  script: assets.script.url,
  style: assets.style.url,
  sandboxScript: assets.sandboxScript.url,
  graphScript: assets.graphScript.url,
  terminalScript: assets.terminalScript.url,
  terminalStyle: assets.terminalStyle.url,
});

/** @throws Error if the package lacks a file of the page */
export function createUi(deps: UiDependencies): Hono & {
  readonly uploadPaths: readonly string[];
  readonly findVisitor: (cookies: string) => Caller | undefined;
} {
  const assets = loadAssets(roleSheet());
  const assetUrls = toAssetUrls(assets);
  const visitors = createVisitorServices(deps);
  deps.signal?.addEventListener("abort", () => visitors.close());
  const pageContext = (c: UiContext): PageContext => ({
    nodeId: deps.services.nodeId,
    version: deps.version,
    now: deps.clock.now(),
    token: c.get("session").token,
    submissionKey: () => deps.random.uuid(),
    settings: c.get("session").settings,
    access: c.get("access"),
    here: pagePath(c),
    assetUrls,
    notice: noticeText(c.req.query("notice")) ?? sandboxNoticeText(c.req.query("notice")),
  });
  const uploadPaths: string[] = [];
  const ui: Ui = {
    ...deps,
    services: visitors.services,
    visitors,
    pageContext,
    uploadPath(path) {
      uploadPaths.push(path);
      return path;
    },
    show: async (c, view, code = 200) => c.html(await layout(view, pageContext(c)), code),
  };
  const app = new Hono<UiEnv>();
  app.onError((error, c) => showProblem(ui, c, error));
  app.use(secureHeaders({ ...HEADERS, contentSecurityPolicy: POLICY }));
  for (const asset of Object.values<Asset>({ ...assets })) {
    app.get(asset.url.slice("/ui".length), (c) => {
      const isPacked = /\bgzip\b/.test(c.req.header("accept-encoding") ?? "");
      return c.body(isPacked ? asset.gzip : asset.body, 200, {
        "content-type": asset.type,
        "cache-control": "public, max-age=31536000, immutable",
        vary: "accept-encoding",
        ...(isPacked ? { "content-encoding": "gzip" } : {}),
      });
    });
  }
  app.get("/icon/:tone", (c) => {
    const tone = c.req.param("tone").replace(".svg", "");
    return c.body(favicon(isTone(tone) ? tone : "idle"), 200, {
      "content-type": "image/svg+xml",
      "cache-control": "public, max-age=86400",
    });
  });
  app.use(csrf());
  app.use(async (c, next) => {
    if (typeof c.get("requestId") !== "string") c.set("requestId", deps.random.uuid());
    c.set("session", openSession(c, deps.services.nodeId, deps.random));
    const access = findAccess(c, deps.services.nodeId, deps.signIns);
    c.set("access", access);
    if (access.name !== undefined) c.set("actor", `token:${access.name}`);
    if (access.caller !== undefined) c.set("caller", access.caller);
    assertMayChange(c, access);
    const away = turnAway(c, access);
    if (away !== undefined) return away;
    c.header("cache-control", "no-store");
    c.header("vary", "accept");
    await visitors.serve(access, next);
    return undefined;
  });
  registerPages(app, ui);
  registerStorage(app, ui);
  registerUsage(app, ui);
  registerHistory(app, ui);
  registerDoctor(app, ui);
  registerProjects(app, ui);
  registerVolumes(app, ui);
  registerNetworks(app, ui);
  registerSecrets(app, ui);
  registerRecovery(app, ui);
  registerWebhooks(app, ui);
  registerRun(app, ui);
  registerSelection(app, ui);
  registerRetention(app, ui);
  registerCompat(app, ui);
  // Registered before the template pages, because `new` is not an id.
  registerActions(app, ui);
  registerSandboxes(app, ui);
  registerNewestSandboxes(app, ui);
  registerSandboxActions(app, ui);
  registerSandboxFiles(app, ui);
  registerClusterActions(app, ui);
  registerAccess(app, ui);
  registerRedo(app, ui);
  registerTags(app, ui);
  registerEdits(app, ui);
  registerBundles(app, ui);
  registerWhy(app, ui);
  registerSignIn(app, ui);
  registerSnapshotActions(app, ui);
  registerSnapshots(app, ui, {
    redirectToJson,
    pagePath,
    streamUrl: (topic) => streamUrl(ui, topic),
  });
  registerDetails(app, ui);
  registerStream(app, ui);
  app.all("*", (c) => {
    if (c.req.path === "/ui/" && c.req.method === "GET") return overview(ui, c);
    throw new AppError("not_found", `${c.req.path} does not exist`);
  });
  return Object.assign(new Hono().route("/", app), {
    uploadPaths,
    findVisitor: (cookies: string) => findVisitor(cookies, deps.services.nodeId, deps.signIns),
  });
}

const HEADERS = {
  referrerPolicy: "same-origin",
  xFrameOptions: "DENY",
  strictTransportSecurity: false,
} as const;

async function overview(ui: Ui, c: UiContext): Promise<Response> {
  const { services } = ui;
  const { project } = c.get("access").caller ?? {};
  if (project !== undefined) return showProjectOverview(ui, c, project);
  const stream = streamUrl(ui, "overview");
  const [use, sandboxes] = await Promise.all([
    services.history.latest(),
    renderNewestSandboxes(ui, c),
    services.status.caughtUp?.(),
  ]);
  const state = services.status.overview();
  const recent = services.templates.list({ limit: 8, kind: "template" }).items;
  const nodes = services.nodes.list();
  const waiting = state.attention.length;
  return ui.show(c, {
    title: waiting === 0 ? "Overview" : `(${waiting}) Overview`,
    tone: waiting > 0 ? "bad" : state.active_jobs.length > 0 ? "busy" : "ok",
    section: "overview",
    path: "/ui/",
    jsonUrl: "/v1/nodes/self",
    command: commandLines.nodes(),
    streamUrl: stream,
    refresh: state.active_jobs.length > 0,
    extras: ["graphScript"],
    body: overviewPage(
      state,
      services.cluster.view(),
      { emulation: emulationNotice(nodes), nodes: nodeUse(nodes, use), sandboxes },
      recent,
      (template) => findJob(services, template.job_id),
      nameOfJob(services),
      ui.clock.now(),
    ),
  });
}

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

function registerPages(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/", (c) => overview(ui, c));
  app.get("/templates", async (c) => {
    const filter = readFilter(c, readSorting(pagePath(c), TEMPLATE_COLUMNS));
    const stream = streamUrl(ui, "templates");
    const json = new URL(c.req.url);
    json.searchParams.set("kind", "template");
    // The API has one order, and refuses the tokens of others.
    json.searchParams.delete("sort");
    if (filter.sorting.order !== undefined) json.searchParams.delete("next_token");
    return (
      redirectToJson(c, `/v1/templates${json.search}`) ??
      ui.show(c, {
        title: "Templates",
        tone: "idle",
        section: "templates",
        path: filter.path,
        jsonUrl: `/v1/templates${json.search}`,
        command: commandLines.templates(),
        streamUrl: stream,
        body: templatesPage(
          services.templates.list({ ...filter.request, kind: "template" }),
          (template) => findJob(services, template.job_id),
          filter,
          clock.now(),
        ),
      })
    );
  });
  app.get("/jobs", async (c) => {
    const filter = readFilter(c, readSorting(pagePath(c), listJobColumns(clock.now()), "-started"));
    return (
      redirectToJson(c, "/v1/jobs") ??
      ui.show(c, {
        title: "Jobs",
        tone: "idle",
        section: "jobs",
        path: filter.path,
        jsonUrl: "/v1/jobs",
        command: commandLines.jobs(),
        streamUrl: streamUrl(ui, "jobs"),
        body: jobsPage(
          services.jobs.list(filter.request),
          nameOfJob(services),
          filter,
          clock.now(),
        ),
      })
    );
  });
  app.get("/nodes", async (c) => {
    const nodes = services.nodes.list();
    const list = takeListPage(
      nodes,
      pagePath(c),
      (node) => [node.node_id, node.driver, node.version],
      { columns: NODE_COLUMNS },
    );
    return (
      redirectToJson(c, "/v1/nodes") ??
      ui.show(c, {
        title: "Nodes",
        tone: "idle",
        section: "nodes",
        path: list.path,
        jsonUrl: "/v1/nodes",
        command: commandLines.nodes(),
        streamUrl: streamUrl(ui, "nodes"),
        body: nodesPage(nodes, list, clock.now()),
      })
    );
  });
  app.get("/cluster", async (c) => {
    await services.status.caughtUp?.();
    const view = services.cluster.view();
    const isWell = view.quorum.available && view.divergence.length === 0;
    return (
      redirectToJson(c, "/v1/cluster") ??
      ui.show(c, {
        title: view.quorum.available ? "Cluster" : "No quorum: cluster",
        tone: view.quorum.available ? (isWell ? "idle" : "warn") : "bad",
        section: "cluster",
        path: "/ui/cluster",
        jsonUrl: "/v1/cluster",
        command: commandLines.cluster(),
        streamUrl: streamUrl(ui, "cluster"),
        body: clusterPage(view, services.artifacts.swarms(), createNames(services), clock.now()),
      })
    );
  });
  app.get("/help", (c) =>
    ui.show(c, {
      title: "Settings and help",
      tone: "idle",
      section: "help",
      path: "/ui/help",
      body: helpPage(ui.pageContext(c)),
    }),
  );
}

/** Returns the latest lines of a job's log, or nothing if the job was deleted. */
async function readLogTail(services: Services, jobId: string, limit: number): Promise<JobLogPage> {
  if (findJob(services, jobId) === undefined) return { items: [], read_to: "", unanswered: [] };
  const log = await services.jobs.log(jobId, { limit: 100_000 });
  return { ...log, items: log.items.slice(-limit) };
}

function registerDetails(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/templates/:id", async (c) => {
    const template = services.templates.get(c.req.param("id"));
    if (template.kind === "snapshot") {
      return c.redirect(`/ui/snapshots/${template.template_id}${new URL(c.req.url).search}`, 303);
    }
    const url = `/v1/templates/${template.template_id}`;
    const json = redirectToJson(c, url);
    if (json !== undefined) return json;
    const job = findJob(services, template.job_id);
    const log = await readLogTail(services, template.job_id, MAX_LOG_LINES);
    const name = templateTitle(template);
    return ui.show(c, {
      title: name,
      tone: status(describeStatus(template)).tone,
      section: "templates",
      path: `/ui/templates/${template.template_id}`,
      jsonUrl: url,
      command: commandLines.template(template.template_id),
      streamUrl: streamUrl(ui, `template:${template.template_id}`, log.read_to),
      refresh: job !== undefined && isActiveJob(job),
      body: templatePage({
        template,
        job,
        log,
        olderLog: findOlderLog(template.job_id, log),
        request: requestText(services, template.template_id),
        leader: findVisibleLeader(services, template),
        lineage: findLineage(services, template.template_id),
        tags: allTags(services),
        find: (id) => findTemplate(services, id),
        names: createNames(services),
        swarms: services.artifacts.swarms(),
        isOwn: maySee(c.get("access").caller, template),
        isStandalone: services.nodes.list().length < 2,
        now: clock.now(),
      }),
    });
  });
  app.get("/jobs/:id", async (c) => {
    const job = services.jobs.get(c.req.param("id"));
    const json = redirectToJson(c, `/v1/jobs/${job.job_id}`);
    if (json !== undefined) return json;
    const limit = c.req.query("log") === "all" ? 100_000 : MAX_LOG_LINES;
    const log = await readLogTail(services, job.job_id, limit);
    const more = findOlderLog(job.job_id, log);
    return ui.show(c, {
      title: jobTitle(job),
      tone: status(job.status).tone,
      section: "jobs",
      path: pagePath(c),
      jsonUrl: `/v1/jobs/${job.job_id}`,
      command: commandLines.watch(job),
      streamUrl: streamUrl(ui, `job:${job.job_id}`, log.read_to),
      refresh: isActiveJob(job),
      body: jobPage(job, log, more, clock.now()),
    });
  });
  app.get("/nodes/:id", async (c) => {
    const node = services.nodes.get(c.req.param("id"));
    const name = node.node_id === services.nodeId ? "self" : node.node_id;
    const streamAddress = streamUrl(ui, `node:${node.node_id}`);
    const json = redirectToJson(c, `/v1/nodes/${name}`);
    if (json !== undefined) return json;
    const list = await loadSandboxList(ui, c, node.node_id);
    const isOperator = !isOfProject(c.get("access"));
    return ui.show(c, {
      title: `${nodeStatus(node).word}: node ${node.node_id}`,
      tone: nodeStatus(node).tone,
      section: "nodes",
      path: list.path,
      jsonUrl: `/v1/nodes/${name}`,
      command: commandLines.sandboxes(node.node_id),
      streamUrl: streamAddress,
      extras: ["graphScript"],
      body: nodePage(node, list, {
        isOperator,
        drain:
          isOperator && node.drained ? await services.cluster.contents(node.node_id) : undefined,
      }),
    });
  });
}

/** Returns the create request as text. Blank if the template has none yet. */
function requestText(services: Services, id: string): string {
  try {
    return JSON.stringify(services.templates.storedRequest(id), undefined, 2);
  } catch (error) {
    if (isAppError(error)) return "";
    throw error;
  }
}

function registerStream(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/stream", (c) => {
    if (isOfProject(c.get("access")) && CLUSTER_TOPICS.test(c.req.query("topic") ?? "")) {
      throw new AppError("forbidden", "this stream concerns the whole cluster");
    }
    const body = ui.visitors.hubFor(c.get("access")).open({
      topic: c.req.query("topic") ?? "",
      session: c.get("session").id,
      caller: callerKey(c.get("access").caller),
      since: c.req.header("last-event-id") ?? c.req.query("since") ?? "",
      signal: c.req.raw.signal,
    });
    if (body === "unknown") throw new AppError("not_found", "this stream does not exist");
    if (body === "full") throw new AppError("too_many_requests", "too many streams are open");
    return c.body(body, 200, {
      "content-type": "text/event-stream; charset=utf-8",
      "x-accel-buffering": "no",
    });
  });
}

/** Shows an error as a page with title, detail, code, request id and advice. */
async function showProblem(ui: Ui, c: UiContext, thrown: Error): Promise<Response> {
  const error =
    thrown instanceof HTTPException
      ? new AppError(
          "forbidden",
          "the form came from another site; reload the page and send it again",
        )
      : isAppError(thrown)
        ? thrown
        : new AppError("internal", "something went wrong on this node", { cause: thrown });
  const fields = { request_id: c.get("requestId"), path: c.req.path, error: errorText(thrown) };
  if (error.code === "internal") ui.log.error("page: request failed", fields);
  else ui.log.debug("page: request refused", fields);
  if (c.get("session") === undefined) {
    c.set("session", openSession(c, ui.services.nodeId, ui.random));
  }
  c.set("access", c.get("access") ?? findAccess(c, ui.services.nodeId, ui.signIns));
  c.set("failure", thrown);
  if (c.get("requestId") === undefined) c.set("requestId", ui.random.uuid());
  const body = problemPage({
    title: error.row.title,
    detail: error.message,
    code: error.code,
    status: error.row.status,
    requestId: c.get("requestId"),
  });
  const response = await ui.show(c, {
    title: error.row.title,
    tone: "bad",
    section: "help",
    path: pagePath(c),
    body,
  });
  return new Response(response.body, { status: error.row.status, headers: response.headers });
}
