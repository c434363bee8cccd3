/** The list of access tokens, and the audit trail. The API decides who may read them. */
import type { Hono } from "hono";
import { type AccessTokenList, type AuditPage, isAppError } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { PAGE_ROWS, takeListPage } from "../models/paging.ts";
import { ACCESS_TOKEN_COLUMNS, accessTokensPage } from "../pages/access-tokens.ts";
import { AUDIT_FILTERS, auditPage } from "../pages/audit.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import { catchRefusal } from "./form-requests.ts";

export function registerAccess(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/tokens", async (c) => {
    const visitor = c.get("visitor");
    const tokens = await visitor.call<AccessTokenList>({ route: "GET /v1/tokens" });
    const list = takeListPage(
      tokens.items,
      pagePath(c),
      (token) => [token.name, token.token_id, token.role, token.project, token.state],
      { columns: ACCESS_TOKEN_COLUMNS },
    );
    return ui.show(c, {
      title: "Access tokens",
      tone: "idle",
      section: "tokens",
      jsonUrl: "/v1/tokens",
      command: commandLines.of("token", "list"),
      body: accessTokensPage(tokens, list, visitor),
    });
  });
  app.get("/audit", async (c) => {
    const visitor = c.get("visitor");
    const readQuery = (names: readonly string[]) =>
      names.flatMap((name) => {
        const value = c.req.query(name)?.trim();
        return value ? [[name, value] as const] : [];
      });
    const filters = readQuery(AUDIT_FILTERS.map(([name]) => name));
    const query = Object.fromEntries([...filters, ...readQuery(["next_token"])]);
    query["limit"] = String(PAGE_ROWS);
    const page = await catchRefusal(() =>
      visitor.call<AuditPage>({ route: "GET /v1/audit", query }),
    );
    const refusal = isAppError(page) ? page : undefined;
    // Only a wrong filter can be corrected in the form.
    if (refusal && ![400, 404].includes(refusal.row.status)) throw refusal;
    const view = {
      title: "Audit trail",
      tone: refusal ? "bad" : "idle",
      section: "audit",
      jsonUrl: `/v1/audit?${new URLSearchParams(query).toString()}`,
      command: commandLines.of("audit", ...filters.flatMap(([name, text]) => [`--${name}`, text])),
      body: auditPage(page, query, pagePath(c), visitor.now),
    } as const;
    return ui.show(c, view, refusal?.row.status);
  });
}
