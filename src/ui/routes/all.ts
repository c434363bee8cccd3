/**
 * The status page's application, mounted at `/ui`. Every page works without script, with links,
 * forms, and a redirect after each POST. Clients that request JSON are sent to the API.
 */
import { Hono } from "hono";
import { csrf } from "hono/csrf";
import { HTTPException } from "hono/http-exception";
import { secureHeaders } from "hono/secure-headers";
import type { ContentfulStatusCode } from "hono/utils/http-status";
import { LRUCache } from "lru-cache";
import { AppError, errorText, isAppError, type ApiRoute, type Caller } from "../../domain/index.ts";
import { registerAccess } from "./access.ts";
import { pagePath } from "./addresses.ts";
import { loadAssets, type Asset, type Assets } from "../frame/assets.ts";
import { registerBundles } from "./bundles.ts";
import { registerCompat } from "./compat.ts";
import { favicon, isTone } from "../frame/icons.ts";
import type { Ui, UiContext, UiDependencies, UiEnv } from "./context.ts";
import { layout, type PageContext } from "../frame/layout.ts";
import { withParameters } from "../models/parameters.ts";
import { problemPage } from "../pages/problem.ts";
import { registerRetention } from "./retention.ts";
import { openSession } from "../frame/session.ts";
import { findAccess, registerSignIn, turnAway } from "./sign-in.ts";
import { findVisitor } from "./sign-in-cookie.ts";
import { registerSandboxFiles } from "./sandbox-files.ts";
import { registerSandboxes } from "./sandboxes.ts";
import { registerSnapshots } from "./snapshots.ts";
import { registerStorage } from "./storage.ts";
import { registerUsage } from "./usage.ts";
import { registerTags } from "./tags.ts";
import { createMeasure } from "../live/measurements.ts";
import { createVisitor } from "./visitor.ts";
import { registerStream } from "./stream.ts";
import { registerForms } from "./action-forms.ts";
import { registerSelections } from "./action-selections.ts";
import { registerHistory } from "./history.ts";
import { registerDoctor } from "./doctor.ts";
import { registerProjects } from "./projects.ts";
import { registerNetworks } from "./networks.ts";
import { registerSecrets } from "./secrets.ts";
import { registerVolumes } from "./volumes.ts";
import { registerWebhooks } from "./webhooks.ts";
import { registerWhy } from "./why.ts";
import { registerHelp } from "./help.ts";
import { registerNodes } from "./nodes.ts";
import { showOverview } from "./overview.ts";
import { registerTemplates } from "./templates.ts";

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

const NOTICES = { max: 1_000, ttl: 60_000 };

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
  const assets = loadAssets();
  const assetUrls = toAssetUrls(assets);
  /** By session. */
  const notices = new LRUCache<string, string>(NOTICES);
  const pageContext = (c: UiContext): PageContext => ({
    nodeId: deps.nodeId,
    version: deps.version,
    now: deps.clock.now(),
    token: c.get("session").token,
    submissionKey: () => deps.random.uuid(),
    settings: c.get("session").settings,
    access: c.get("access"),
    here: pagePath(c),
    assetUrls,
    visitor: c.get("visitor"),
  });
  const uploadPaths: string[] = [];
  const ui: Ui = {
    ...deps,
    measure: createMeasure(deps.clock),
    notify: (c, text) => void notices.set(c.get("session").id, text),
    pageContext,
    uploadPath(path) {
      uploadPaths.push(path);
      return path;
    },
    async show(c, view, code = 200) {
      if (c.env?.update !== undefined) {
        c.env.update.take(view);
        return c.body(null);
      }
      if (view.jsonUrl !== undefined && wantsJson(c)) return c.redirect(view.jsonUrl, 303);
      if (view.jsonUrl !== undefined && c.req.query("format") === "json") {
        // A list passes its whole query on to the API, which does not know this parameter.
        const route = `GET ${withParameters(view.jsonUrl, { format: undefined })}` as ApiRoute;
        return c.json(await c.get("visitor").call<object>({ route }));
      }
      const { id } = c.get("session");
      const isLoad = c.req.method === "GET" && c.req.header("hx-request") === undefined;
      const notice = isLoad ? notices.get(id) : undefined;
      if (isLoad) notices.delete(id);
      const shown = c.req.method === "GET" ? view : { ...view, isStatic: true };
      return c.html(await layout(shown, pageContext(c), notice), code as ContentfulStatusCode);
    },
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
    c.set("session", openSession(c, deps.nodeId, deps.random));
    const { update } = c.env ?? {};
    if (update !== undefined) {
      c.set("caller", update.caller);
      c.set("from", update.from);
    }
    const access = findAccess(c, deps.nodeId, deps.signIns);
    c.set("access", access);
    c.set("visitor", createVisitor(deps, c));
    if (access.name !== undefined) c.set("actor", `token:${access.name}`);
    if (access.caller !== undefined) c.set("caller", access.caller);
    const away = turnAway(c, access);
    if (away !== undefined) return away;
    c.header("cache-control", "no-store");
    c.header("vary", "accept");
    await next();
    return undefined;
  });
  // Registered before the pages, because `new` is not an id.
  registerForms(app, ui);
  registerSelections(app, ui);
  app.get("/", (c) => showOverview(ui, c));
  registerHelp(app, ui);
  registerStorage(app, ui);
  registerUsage(app, ui);
  registerHistory(app, ui);
  registerDoctor(app, ui);
  registerProjects(app, ui);
  registerVolumes(app, ui);
  registerNetworks(app, ui);
  registerSecrets(app, ui);
  registerWebhooks(app, ui);
  registerRetention(app, ui);
  registerCompat(app, ui);
  registerSandboxes(app, ui);
  registerSandboxFiles(app, ui);
  registerAccess(app, ui);
  registerTags(app, ui);
  registerBundles(app, ui);
  registerWhy(app, ui);
  registerSignIn(app, ui);
  registerSnapshots(app, ui);
  registerTemplates(app, ui);
  registerNodes(app, ui);
  registerStream(app, ui, () => site);
  app.all("*", (c) => {
    if (c.req.path === "/ui/" && c.req.method === "GET") return showOverview(ui, c);
    throw new AppError("not_found", `${c.req.path} does not exist`);
  });
  const site = new Hono<UiEnv>().route("/ui", app);
  return Object.assign(new Hono().route("/", app), {
    uploadPaths,
    findVisitor: (cookies: string) => findVisitor(cookies, deps.nodeId, deps.signIns),
  });
}

function wantsJson(c: UiContext): boolean {
  const accept = c.req.header("accept") ?? "";
  return accept.includes("application/json") && !accept.includes("text/html");
}

const HEADERS = {
  referrerPolicy: "same-origin",
  xFrameOptions: "DENY",
  strictTransportSecurity: false,
} as const;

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
    c.set("session", openSession(c, ui.nodeId, ui.random));
  }
  c.set("access", c.get("access") ?? findAccess(c, ui.nodeId, ui.signIns));
  c.set("failure", thrown);
  if (c.get("requestId") === undefined) c.set("requestId", ui.random.uuid());
  c.set("visitor", c.get("visitor") ?? createVisitor(ui, c));
  const { title, status } = error.row;
  const body = problemPage(error, c.get("requestId"));
  // A role does not change, and the API would audit each update's refusal.
  const isStatic = error.code === "forbidden";
  return ui.show(c, { title, tone: "bad", section: "help", isStatic, body }, status);
}
