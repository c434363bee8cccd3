/** Page about retention. */
import type { Hono } from "hono";
import { isAppError } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { previewRetention, readPolicy } from "../models/retention.ts";
import { retentionPage } from "../pages/retention.ts";
import type { Ui, UiEnv } from "./context.ts";
import { catchRefusal } from "./form-requests.ts";

export function registerRetention(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/storage/retention", async (c) => {
    const [visitor, values] = [c.get("visitor"), c.req.query()];
    const policy = await catchRefusal(() => readPolicy(values));
    const refusal = isAppError(policy) ? policy : undefined;
    const report = await previewRetention(visitor, isAppError(policy) ? {} : policy);
    return ui.show(c, {
      title: "Retention",
      tone: "idle",
      section: "storage",
      command: commandLines.of("retention", "--dry-run"),
      body: retentionPage({ report, values, refusal }, visitor),
    });
  });
}
