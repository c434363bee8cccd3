/** Page about storage and garbage collection. */
import type { Hono } from "hono";
import { type Services, isDiskFull, shareMeasurement } from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiEnv } from "./context.ts";
import { storagePage } from "../pages/storage.ts";
import { createNames } from "../models/lookups.ts";

const MAX_PLAN_AGE_MS = 60_000;

/** A dry run makes every node examine its folders, so the updates of open pages share one. */
const sharePlan = ({ services, clock }: Visitor) =>
  shareMeasurement(clock, MAX_PLAN_AGE_MS, () =>
    services.artifacts.collectGarbage({ dryRun: true }, { requestId: "", actor: "page" }),
  );

export function registerStorage(app: Hono<UiEnv>, ui: Ui): void {
  const plans = new WeakMap<Services, ReturnType<typeof sharePlan>>();
  app.get("/storage", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const findTemplateOf = (artifact_id: string) =>
      services.templates.list({ artifact_id, kind: "template", limit: 1 }).items[0];
    const list = await services.storage.measure({ force: false });
    const readPlan = plans.getOrInsertComputed(services, () => sharePlan(visitor));
    const plan = await readPlan({ force: !visitor.isUpdate });
    const isFull = list.items.some(isDiskFull);
    return ui.show(c, {
      title: isFull ? "Nearly full: storage" : "Storage",
      tone: isFull ? "warn" : "idle",
      section: "storage",
      jsonUrl: "/v1/storage",
      command: commandLines.storage(),
      body: storagePage(list, plan, { ...createNames(services), findTemplateOf }, visitor),
    });
  });
}
