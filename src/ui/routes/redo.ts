/** Pages for a redo: the choice, the preview of its effects, and the form that starts it. */
import type { Hono } from "hono";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { join } from "../frame/html.ts";
import { credentialFields, redoFields, redoPage } from "../pages/redo.ts";
import { nodeChoices, readRedo, redoEffects, redoRequest, tryPreview } from "../models/redo.ts";
import { createSubmissions } from "./submissions.ts";
import { templateName } from "../models/templates.ts";

const readQuery = (c: UiContext) =>
  readRedo({
    mode: c.req.query("redo_mode"),
    nodes: c.req.queries("node") ?? [],
    memoryOnly: c.req.query("memory_only") === "on",
  });

/** Registers the pages and the form. */
export function registerRedo(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  const submissions = createSubmissions<string>();
  app.get("/templates/:id/redo", (c) => {
    const template = services.templates.get(c.req.param("id"));
    const id = template.template_id;
    const form = readQuery(c);
    return ui.show(c, {
      title: `Redo ${templateName(template)}`,
      tone: "idle",
      section: "templates",
      path: `/ui/templates/${id}/redo`,
      body: redoPage({
        template,
        form,
        nodes: nodeChoices(services.nodes.list(), form.nodes),
        all: tryPreview(() => services.templates.previewRedo(id, { redo_mode: "ALL" })),
        failed: tryPreview(() => services.templates.previewRedo(id, { redo_mode: "FAILED_ONLY" })),
      }),
    });
  });
  app.get("/templates/:id/redo/confirm", (c) => {
    const template = services.templates.get(c.req.param("id"));
    const id = template.template_id;
    const form = readQuery(c);
    const preview = tryPreview(() => services.templates.previewRedo(id, redoRequest(form)));
    const isBlocked = "obstacle" in preview;
    return showConfirmation(ui, c, "templates", {
      title: `Make replicas of ${templateName(template)} again?`,
      effects: isBlocked ? [] : redoEffects(form, preview),
      action: `/ui/templates/${id}/redo`,
      verb: "Redo",
      kind: "primary",
      command: commandLines.redo(id, form),
      back: `/ui/templates/${id}`,
      fields: join([redoFields(form), credentialFields]),
      ...(isBlocked ? { blocked: preview.obstacle } : {}),
    });
  });
  app.post("/templates/:id/redo", (c) =>
    act(c, submissions, async (sent, context) => {
      const form = readRedo({
        mode: sent["redo_mode"],
        nodes: (sent["nodes"] ?? "").split(","),
        memoryOnly: sent["memory_only"] === "on",
      });
      const user = (sent["registry_username"] ?? "").trim();
      const password = sent["registry_password"] ?? "";
      const request = {
        ...redoRequest(form),
        ...(user === "" ? {} : { registry_username: user }),
        ...(password === "" ? {} : { registry_password: password }),
      };
      const job = await services.templates.redo(c.req.param("id"), request, context);
      return withNotice(`/ui/jobs/${job.job_id}`, "redo-submitted");
    }),
  );
}
