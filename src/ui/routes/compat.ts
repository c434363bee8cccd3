/** Pages about compat. */
import type { Hono } from "hono";
import {
  COMPAT_STATUSES,
  isFeatureSet,
  knownStatus,
  parseUpgrade,
  upgradeQuerySchema,
  toPlainDetail,
} from "../../domain/index.ts";
import type { Services } from "../../domain/index.ts";
import { pagePath } from "./addresses.ts";
import { commandLines } from "../models/command-lines.ts";
import { findCompatRow } from "../models/compat.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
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
import { templateName } from "../models/templates.ts";

/** Limit for the cells of a page, so that it stays fast with many nodes. */
const CELLS = 1_500;
const MIN_ROWS = 10;
const MAX_ROWS = 50;

export function registerCompat(app: Hono<UiEnv>, ui: Ui): void {
  registerMatrix(app, ui);
  registerPreview(app, ui);
  app.get("/compat/:id", (c) => {
    const row = findCompatRow(c.get("visitor").services, c.req.param("id"));
    const json = `/v1/compat?template_id=${encodeURIComponent(row.template_id)}`;
    return ui.show(c, {
      title: `${status(row.overall).word}: compat of ${templateName(row)}`,
      tone: status(row.overall).tone,
      section: "compat",
      jsonUrl: json,
      command: commandLines.templateCompat(row.template_id),
      body: compatRowPage(row, c.get("visitor")),
    });
  });
}

function registerMatrix(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/compat", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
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
      jsonUrl: json,
      command: commandLines.compat(),
      body: compatPage({
        matrix,
        resnapshot,
        nodes,
        status,
        upgrade: { form: readUpgrade(c), now: currentVersions(services) },
        path: pagePath(c),
        visitor: visitor,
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
  app.get("/compat/preview", async (c) => {
    const { services } = c.get("visitor");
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
        ...(parsed.success ? { jsonUrl: json } : {}),
        command: commandLines.upgrade(form),
        body: upgradePage(view),
      },
      parsed.success ? 200 : 400,
    );
  });
}

function describeProblem(issue: { path: PropertyKey[]; message: string } | undefined): string {
  const field = UPGRADE_FIELDS.find((name) => name === issue?.path[0]);
  const text = toPlainDetail(issue?.message ?? "");
  return field === undefined ? `Not accepted: ${text}.` : `Not accepted: ${LABELS[field]} ${text}.`;
}
