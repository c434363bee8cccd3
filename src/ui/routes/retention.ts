/** Page about retention, with a form that applies it now. */
import type { Hono } from "hono";
import { policyInForce } from "../../domain/index.ts";
import type { RetentionReport } from "../../domain/index.ts";
import { act, showConfirmation, callContext, withNotice } from "./actions.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { html } from "../frame/html.ts";
import { retentionPage } from "../pages/retention.ts";
import {
  heldBackText,
  readRetention,
  retentionEffects,
  type RetentionForm,
} from "../models/retention.ts";
import { createSubmissions } from "./submissions.ts";
import { createNames } from "../models/lookups.ts";

export function registerRetention(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();
  const readRetentionForm = (c: UiContext): RetentionForm => ({
    keepLast: (c.req.query("keep_last") ?? "").slice(0, 10),
    unusedDays: (c.req.query("unused_days") ?? "").slice(0, 10),
  });
  const preview = (c: UiContext, form: RetentionForm): Promise<RetentionReport> =>
    services.retention.apply({ dryRun: true, policy: readRetention(form) }, callContext(c));
  app.get("/storage/retention", async (c) => {
    const form = readRetentionForm(c);
    const report = await preview(c, form);
    return ui.show(c, {
      title: "Retention",
      tone: "idle",
      section: "storage",
      path: "/ui/storage/retention",
      command: commandLines.retentionPreview(),
      body: retentionPage({
        names: createNames(ui.services),
        nodes: services.nodes.list(),
        inForce: policyInForce(services.nodes.list()),
        report,
        form,
        isTried: Object.keys(readRetention(form)).length > 0,
        now: clock.now(),
      }),
    });
  });
  app.get("/storage/retention/apply", async (c) => {
    const form = readRetentionForm(c);
    const report = await preview(c, form);
    return showConfirmation(ui, c, "storage", {
      title: "Delete the listed templates?",
      effects: retentionEffects(report),
      action: "/ui/storage/retention/apply",
      verb: "Delete them",
      kind: "danger",
      command: commandLines.retention(form),
      back: "/ui/storage/retention",
      fields: html`<input type="hidden" name="keep_last" value="${form.keepLast}" /><input
          type="hidden"
          name="unused_days"
          value="${form.unusedDays}"
        />`,
      ...heldBackText(report),
    });
  });
  app.post("/storage/retention/apply", (c) =>
    act(c, submissions, async (form, context) => {
      const policy = readRetention({
        keepLast: form["keep_last"] ?? "",
        unusedDays: form["unused_days"] ?? "",
      });
      const { items } = await services.retention.apply({ dryRun: false, policy }, context);
      const isWhole = items.every(({ deleted, kept_by }) => deleted || kept_by !== "");
      const code = isWhole ? "retention-applied" : "retention-partly-applied";
      return withNotice("/ui/storage/retention", code);
    }),
  );
}
