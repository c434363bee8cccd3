/** Pages about webhooks. They are read through the API, which decides who may see them. */
import type { Hono } from "hono";
import type { WebhookList } from "../../domain/index.ts";
import { WEBHOOK } from "../actions/webhooks.ts";
import { commandLines } from "../models/command-lines.ts";
import { takeListPage } from "../models/paging.ts";
import { WEBHOOK_COLUMNS, webhookPage, webhookStatus, webhooksPage } from "../pages/webhooks.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerWebhooks(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/webhooks", async (c) => {
    const { items, unanswered } = await c
      .get("visitor")
      .call<WebhookList>({ route: "GET /v1/webhooks" });
    const list = takeListPage(
      items,
      pagePath(c),
      (webhook) => [webhook.name, webhook.origin, ...webhook.events],
      { columns: WEBHOOK_COLUMNS },
    );
    return ui.show(c, {
      title: "Webhooks",
      tone: "idle",
      section: "webhooks",
      jsonUrl: "/v1/webhooks",
      command: commandLines.of("webhook", "list"),
      body: webhooksPage(list, unanswered, c.get("visitor")),
    });
  });
  app.get("/webhooks/:name", async (c) => {
    const hook = await WEBHOOK.find(c.get("visitor"), c.req.param("name"), {});
    const jsonUrl = `/v1/webhooks/${encodeURIComponent(hook.name)}`;
    return ui.show(c, {
      title: `${webhookStatus(hook).word}: webhook ${hook.name}`,
      tone: webhookStatus(hook).tone,
      section: "webhooks",
      jsonUrl,
      command: commandLines.of("webhook", "info", hook.name),
      body: webhookPage(hook, c.get("visitor")),
    });
  });
}
