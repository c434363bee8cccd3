/** Pages about sandboxes of the whole cluster, and the streams of one. */
import type { Hono } from "hono";
import {
  AppError,
  LOG_HEADERS,
  type LoggedRequest,
  describeDroppedLog,
  errorText,
  isAppError,
  terminalSchema,
  toLogNotice,
} from "../../domain/index.ts";
import type { SandboxConfig, SandboxInfo } from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import { createNames, findTemplate } from "../models/lookups.ts";
import { commandLines } from "../models/command-lines.ts";
import { readSandboxQuery, sandboxName, type Visit } from "../models/sandboxes.ts";
import { sandboxPage } from "../pages/sandbox.ts";
import { type SandboxHead, sandboxTitle } from "../pages/sandbox-head.ts";
import { type SandboxListModel, sandboxesPage } from "../pages/sandboxes.ts";
import { listRequests } from "../models/requests.ts";
import { requestsPage } from "../pages/requests.ts";
import { assertToken } from "./form-requests.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { fetchSandbox, describeDenial } from "./sandbox-calls.ts";
import { identifyVisitor } from "./visitor.ts";
import { type SandboxResults, readSandboxSorting, searchSandboxes } from "./sandbox-search.ts";
import { shownStatus } from "../models/sandbox-failures.ts";
import type { RowContext } from "../fragments/sandbox-row.ts";

const readVisit = (ui: Ui, c: UiContext): Visit => ({
  url: c.req.url,
  needsToken: c.get("access").required,
  nodeId: ui.nodeId,
});

const CONFIG_TIMEOUT_MS = 3_000;

/** The page must also show a sandbox that is deleted, or whose node is down. */
async function fetchConfig(visitor: Visitor, box: SandboxInfo) {
  if (box.status === "DELETED" || box.unreachable !== undefined) return undefined;
  const request = {
    route: "GET /v1/sandboxes/{id}/config",
    params: { id: box.sandbox_id },
  } as const;
  const signal = AbortSignal.timeout(CONFIG_TIMEOUT_MS);
  return visitor.call<SandboxConfig>(request, { signal }).catch(() => undefined);
}

export const readHead = (c: UiContext, box: SandboxInfo): SandboxHead => ({
  box,
  nodes: c.get("visitor").services.nodes.list(),
  denial: describeDenial(c, box),
  visitor: c.get("visitor"),
});

/** @param measured the sandboxes whose use the rows show */
export const readRowContext = async (
  ui: Ui,
  c: UiContext,
  measured: readonly SandboxInfo[],
  names = createNames(c.get("visitor").services),
): Promise<RowContext> => ({
  names,
  use: await ui.measure(c.get("visitor"), measured),
  visit: readVisit(ui, c),
  visitor: c.get("visitor"),
});

/**
 * Reads the page of sandboxes that the address names.
 * @param node replaces the address's filter of that name
 */
export async function loadSandboxList(
  ui: Ui,
  c: UiContext,
  node?: string,
): Promise<SandboxListModel> {
  const { services } = c.get("visitor");
  const path = pagePath(c);
  const query = readSandboxQuery(
    (name) => (name === "node" ? node : undefined) ?? c.req.query(name),
    (template) => findTemplate(services, template)?.template_id,
  );
  const names = createNames(services);
  const sorting = readSandboxSorting(services, names, path);
  const page = await searchSandboxes(services, query, sorting.order).catch(
    (error: unknown): SandboxResults => {
      // The filter applies while the visitor types a node's name.
      if (isAppError(error, "node_not_found")) return { items: [] };
      throw error;
    },
  );
  return {
    page,
    lacksOlder: page.lacksOlder,
    query,
    sorting,
    path,
    rows: await readRowContext(ui, c, page.items, names),
  };
}

function registerList(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/sandboxes", async (c) => {
    const { all } = readSandboxQuery((name) => c.req.query(name), String);
    const jsonUrl = `/v1/sandboxes?cluster=true${all ? "&all=true" : ""}`;
    const list = await loadSandboxList(ui, c);
    return ui.show(c, {
      title: "Sandboxes",
      tone: "idle",
      section: "sandboxes",
      jsonUrl,
      command: commandLines.allSandboxes(all),
      body: sandboxesPage(list),
    });
  });
}

export function registerSandboxes(app: Hono<UiEnv>, ui: Ui): void {
  registerList(app, ui);
  app.get("/sandboxes/:id", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const box = await fetchSandbox(c);
    const id = box.sandbox_id;
    const denial = describeDenial(c, box);
    return ui.show(c, {
      title: sandboxTitle(box),
      tone: shownStatus(box).tone,
      section: "sandboxes",
      jsonUrl: `/v1/sandboxes/${id}?all=true`,
      command: commandLines.sandbox(id),
      extras:
        denial === undefined
          ? ["graphScript", "terminalStyle", "terminalScript", "sandboxScript"]
          : ["graphScript"],
      body: sandboxPage({
        ...readHead(c, box),
        config: denial === undefined ? await fetchConfig(visitor, box) : undefined,
        use: (await ui.measure(visitor, [box])).get(id),
        names: createNames(services),
        visit: readVisit(ui, c),
        now: visitor.now,
      }),
    });
  });
  app.get("/sandboxes/:id/requests", async (c) => {
    const box = await fetchSandbox(c);
    const id = box.sandbox_id;
    const { items } = await c.get("visitor").call<{ items: LoggedRequest[] }>({
      route: "GET /v1/sandboxes/{id}/requests",
      params: { id },
    });
    return ui.show(c, {
      title: `Requests of ${sandboxName(box)}`,
      tone: "idle",
      section: "sandboxes",
      // Each read of the requests is a row in the audit trail.
      isStatic: true,
      command: commandLines.of("sandbox", "requests", id),
      body: requestsPage(box, listRequests(items, pagePath(c)), c.get("visitor").now),
    });
  });

  app.get("/sandboxes/:id/log", async (c) => {
    const response = await c
      .get("visitor")
      .send({ route: "GET /v1/sandboxes/{id}/log", params: c.req.param() });
    const headers = { "content-type": "text/plain; charset=utf-8" };
    const notice = toLogNotice(describeDroppedLog(response.headers.get(LOG_HEADERS.droppedBytes)));
    const withNotice = new TransformStream({
      start: (controller) => controller.enqueue(new TextEncoder().encode(notice)),
    });
    return new Response(notice ? response.body?.pipeThrough(withNotice) : response.body, {
      headers,
    });
  });
  app.post("/sandboxes/:id/connect", (c) => connect(ui, c));
}

/** Gives the page's script the address of a terminal, or of the log without a terminal's size. */
async function connect(ui: Ui, c: UiContext): Promise<Response> {
  try {
    assertToken(c, c.req.header("x-csrf-token"));
    const body = await c.req.json<Record<string, unknown> | null>().catch(() => null);
    if (body === null) throw new AppError("invalid_request", "the body is no JSON object");
    const size = terminalSchema.optional().safeParse(body.terminal);
    if (!size.success) throw new AppError("invalid_request", "the terminal has no valid size");
    const shell = typeof body.shell === "string" ? { shell: body.shell } : {};
    // The API checks the role when the socket is opened.
    const address = ui.sandboxSockets.prepare({
      ...identifyVisitor(c),
      sandboxId: c.req.param("id") ?? "",
      ...(size.data === undefined ? {} : { terminal: { ...size.data, ...shell } }),
    });
    c.set("passedOn", true);
    return c.json({ address });
  } catch (error) {
    if (!isAppError(error)) throw error;
    c.set("failure", error);
    return c.json({ detail: errorText(error) }, error.row.status === 403 ? 403 : 400);
  }
}
