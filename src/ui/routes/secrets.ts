/** Pages about secrets. */
import type { Hono } from "hono";
import { qualifiedName } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { takeListPage } from "../models/paging.ts";
import { SECRET_COLUMNS, USER_COLUMNS, secretPage, secretsPage } from "../pages/secrets.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerSecrets(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/secrets", (c) =>
    ui.show(c, {
      title: "Secrets",
      tone: "idle",
      section: "secrets",
      jsonUrl: "/v1/secrets",
      command: commandLines.of("secret", "list"),
      body: secretsPage(
        takeListPage(
          c.get("visitor").services.secrets.list(),
          pagePath(c),
          (secret) => [qualifiedName(secret.project, secret.name), ...secret.hosts],
          { columns: SECRET_COLUMNS },
        ),
        c.get("visitor"),
      ),
    }),
  );
  app.get("/secrets/:name", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const secret = await services.secrets.get(c.req.param("name"));
    const name = qualifiedName(secret.project, secret.name);
    const jsonUrl = `/v1/secrets/${encodeURIComponent(name)}`;
    const { items, unanswered } = await services.secrets.listUsers(name);
    const users = takeListPage(
      items,
      pagePath(c),
      (user) => [user.name, user.sandbox_id, user.node_id],
      { columns: USER_COLUMNS },
    );
    return ui.show(c, {
      title: `Secret ${name}`,
      tone: "idle",
      section: "secrets",
      jsonUrl,
      command: commandLines.of("secret", "info", name),
      body: secretPage(secret, users, unanswered, visitor),
    });
  });
}
