/** Page about storage and garbage collection. */
import type { Hono } from "hono";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiEnv } from "./context.ts";
import { storagePage } from "../pages/storage.ts";
import { createNames } from "../models/lookups.ts";

export function registerStorage(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const findTemplateOf = (artifact_id: string) =>
    services.templates.list({ artifact_id, kind: "template", limit: 1 }).items[0];
  app.get("/storage", async (c) => {
    const context = { requestId: c.get("requestId"), actor: "page" };
    const plan = await services.artifacts.collectGarbage({ dryRun: true }, context);
    const list = services.storage.list();
    const isFull = list.items.some(({ writable }) => !writable);
    return ui.show(c, {
      title: isFull ? "Nearly full: storage" : "Storage",
      tone: isFull ? "warn" : "idle",
      section: "storage",
      path: "/ui/storage",
      jsonUrl: "/v1/storage",
      command: commandLines.storage(),
      body: storagePage(list, plan, { ...createNames(services), findTemplateOf }, clock.now()),
    });
  });
}
