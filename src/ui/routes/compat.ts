/** Pages and forms about compat. */
import type { Hono } from "hono";
import {
  AppError,
  COMPAT_STATUSES,
  isFeatureSet,
  knownStatus,
  parseUpgrade,
  upgradeQuerySchema,
  toPlainDetail,
} from "../../domain/index.ts";
import type { Services, TemplateCompatRow } from "../../domain/index.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import { commandLines } from "../models/command-lines.ts";
import { adoptPlan, resnapshotPlan } from "../models/compat.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { count } from "../frame/format.ts";
import { compatHref } from "../fragments/heat-map.ts";
import { compatPage } from "../pages/compat.ts";
import {
  LABELS,
  UPGRADE_FIELDS,
  upgradePage,
  type UpgradeForm,
  type UpgradeView,
} from "../pages/compat-preview.ts";
import { compatRowPage } from "../pages/compat-row.ts";
import { status } from "../frame/status.ts";
import { createSubmissions, type Submissions } from "./submissions.ts";
import { templateName } from "../models/templates.ts";

/** Limit for the cells of a page, so that it stays fast with many nodes. */
const CELLS = 1_500;
const MIN_ROWS = 10;
const MAX_ROWS = 50;

/** Registers the pages, the forms and their confirmation pages. */
export function registerCompat(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  registerMatrix(app, ui);
  registerPreview(app, ui);
  registerClusterForms(app, ui, submissions);
  registerTemplateForms(app, ui, submissions);
  app.get("/compat/:id", (c) => {
    const row = findCompatRow(ui.services, c.req.param("id"));
    const json = `/v1/compat?template_id=${encodeURIComponent(row.template_id)}`;
    return ui.show(c, {
      title: `${status(row.overall).word}: compat of ${templateName(row)}`,
      tone: status(row.overall).tone,
      section: "compat",
      path: compatHref(row.template_id),
      jsonUrl: json,
      command: commandLines.templateCompat(row.template_id),
      body: compatRowPage(row, drainedNodes(ui.services)),
    });
  });
}

const drainedNodes = (services: Services): ReadonlySet<string> =>
  new Set(services.nodes.list().flatMap((node) => (node.drained ? [node.node_id] : [])));

/** @throws AppError template_not_found */
function findCompatRow(services: Services, idOrName: string): TemplateCompatRow {
  const [row] = services.compat.matrix({ template_id: idOrName }).templates;
  if (row !== undefined) return row;
  const { template_id, status, last_error } = services.templates.get(idOrName);
  const [named] = services.compat.matrix({ template_id }).templates;
  if (named !== undefined) return named;
  const why = status === "FAILED" ? `was not created: ${last_error}` : "is still being created";
  throw new AppError("template_not_found", `template ${template_id} ${why}`);
}

function registerMatrix(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/compat", async (c) => {
    await services.status.caughtUp?.();
    const nodes = services.nodes.list();
    const rows = Math.floor(CELLS / Math.max(nodes.length, 1));
    const status = knownStatus(c.req.query("status"), COMPAT_STATUSES);
    const next_token = c.req.query("next_token");
    const json = `/v1/compat${status === undefined ? "" : `?status=${status}`}`;
    const matrix = services.compat.matrix({
      status,
      limit: Math.min(MAX_ROWS, Math.max(MIN_ROWS, rows)),
      ...(next_token === undefined ? {} : { next_token }),
    });
    const { stale_templates, stale_snapshots = 0 } = matrix.summary;
    const stale = stale_templates + stale_snapshots;
    const resnapshot = services.compat.resnapshot();
    return ui.show(c, {
      title: stale === 0 ? "Compat" : `(${stale} stale) Compat`,
      tone: resnapshot.state === "stopped" ? "bad" : stale > 0 ? "warn" : "idle",
      section: "compat",
      path: pagePath(c),
      jsonUrl: json,
      command: commandLines.compat(),
      body: compatPage({
        matrix,
        resnapshot,
        nodes,
        status,
        upgrade: { form: readUpgrade(c), now: currentVersions(services) },
        path: pagePath(c),
        now: clock.now(),
      }),
    });
  });
}

const readUpgrade = (c: UiContext): UpgradeForm => {
  const value = (name: string) => (c.req.query(name) ?? "").trim().slice(0, 1_024);
  return {
    guest_image: value("guest_image"),
    agent: value("agent"),
    kernel: value("kernel"),
    extra: value("extra"),
  };
};

function currentVersions(services: Services): UpgradeForm {
  const node = services.nodes.get("self");
  const extra = Object.entries(node.versions_extra ?? {})
    .filter(([name]) => !isFeatureSet(name))
    .map(([name, value]) => `${name}=${value}`);
  return {
    guest_image: node.guest_image_version,
    agent: node.agent_version,
    kernel: node.kernel_version,
    extra: extra.join(","),
  };
}

function registerPreview(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  app.get("/compat/preview", async (c) => {
    const form = readUpgrade(c);
    const given = Object.fromEntries(Object.entries(form).filter(([, value]) => value !== ""));
    const json = `/v1/compat/preview?${new URLSearchParams(given).toString()}`;
    const parsed = upgradeQuerySchema.safeParse(given);
    const view: UpgradeView = {
      form,
      now: currentVersions(services),
      ...(parsed.success
        ? { preview: await services.compat.preview(parseUpgrade(parsed.data)) }
        : { problem: describeProblem(parsed.error.issues[0]) }),
    };
    return ui.show(
      c,
      {
        title: parsed.success ? "Preview of an upgrade" : "Not accepted: preview of an upgrade",
        tone: parsed.success ? "idle" : "bad",
        section: "compat",
        path: pagePath(c),
        ...(parsed.success ? { jsonUrl: json } : {}),
        command: commandLines.upgrade(form),
        body: upgradePage(view),
      },
      parsed.success ? 200 : 422,
    );
  });
}

function describeProblem(issue: { path: PropertyKey[]; message: string } | undefined): string {
  const field = UPGRADE_FIELDS.find((name) => name === issue?.path[0]);
  const text = toPlainDetail(issue?.message ?? "");
  return field === undefined ? `Not accepted: ${text}.` : `Not accepted: ${LABELS[field]} ${text}.`;
}

function registerClusterForms(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/compat/rescan", (c) => {
    const healthy = services.nodes.list().filter((node) => node.healthy);
    return showConfirmation(ui, c, "compat", {
      title: "Scan all nodes?",
      effects: [
        "Each healthy node reads its versions and checks its replicas again, one node after the " +
          `other, until one fails: ${count(healthy.length, "node")}.`,
        "Nothing is created or removed. Nodes also do this automatically when their versions change.",
      ],
      action: "/ui/compat/rescan",
      verb: "Scan all nodes",
      kind: "primary",
      command: commandLines.rescan(),
      back: "/ui/compat",
    });
  });
  app.post("/compat/rescan", (c) =>
    act(c, submissions, async (_form, context) => {
      await services.compat.rescan({ node_ids: [], all_nodes: true }, context);
      return withNotice("/ui/compat", "compat-scanned");
    }),
  );
  app.get("/compat/resnapshot/resume", (c) => {
    const { failure, pending } = services.compat.resnapshot();
    return showConfirmation(ui, c, "compat", {
      title: "Continue to make stale replicas again?",
      effects: [
        `To be made again, one at a time: ${count(pending, "stale replica")}, the failed one last.`,
        "It stops again at the first failure.",
      ],
      action: "/ui/compat/resnapshot/resume",
      verb: "Go on",
      kind: "primary",
      command: commandLines.resume(),
      back: "/ui/compat",
      ...(failure === undefined ? { blocked: "Nothing was stopped." } : {}),
    });
  });
  app.post("/compat/resnapshot/resume", (c) =>
    act(c, submissions, async (_form, context) => {
      await services.compat.resumeResnapshot(context);
      return withNotice("/ui/compat", "resnapshot-resumed");
    }),
  );
}

function registerTemplateForms(app: Hono<UiEnv>, ui: Ui, submissions: Submissions<string>): void {
  const { services } = ui;
  app.get("/compat/:id/adopt", (c) => {
    const row = findCompatRow(services, c.req.param("id"));
    const { effects, blocked } = adoptPlan(row);
    const href = compatHref(row.template_id);
    return showConfirmation(ui, c, "compat", {
      title: `Adopt the baseline of ${templateName(row)}?`,
      effects,
      action: `${href}/adopt`,
      verb: "Adopt baseline",
      kind: "primary",
      command: commandLines.adopt(row.template_id),
      back: href,
      ...(blocked === undefined ? {} : { blocked }),
    });
  });
  app.post("/compat/:id/adopt", (c) =>
    act(c, submissions, async (_form, context) => {
      const { template_id } = await services.compat.adoptBaseline(c.req.param("id"), context);
      return withNotice(compatHref(template_id), "baseline-adopted");
    }),
  );
  app.get("/compat/:id/resnapshot", async (c) => {
    await services.status.caughtUp?.();
    const row = findCompatRow(services, c.req.param("id"));
    const { nodes, effects, blocked } = resnapshotPlan(row, drainedNodes(services));
    const href = compatHref(row.template_id);
    return showConfirmation(ui, c, "compat", {
      title: `Make stale replicas of ${templateName(row)} again?`,
      effects,
      action: `${href}/resnapshot`,
      verb: "Make again",
      kind: "primary",
      command: commandLines.resnapshot(row.template_id, nodes),
      back: href,
      ...(blocked === undefined ? {} : { blocked }),
    });
  });
  app.post("/compat/:id/resnapshot", (c) =>
    act(c, submissions, async (_form, context) => {
      const row = findCompatRow(services, c.req.param("id"));
      const { nodes, blocked } = resnapshotPlan(row, drainedNodes(services));
      if (blocked !== undefined) throw new AppError("invalid_request", blocked);
      const job = await services.templates.redo(
        row.template_id,
        { redo_mode: "NODES", distribution_scope: [...nodes], memory_only: true },
        context,
      );
      return withNotice(`/ui/jobs/${job.job_id}`, "resnapshot-begun");
    }),
  );
}
