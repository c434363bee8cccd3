/** Pages and forms about access tokens, and the audit trail. */
import type { Hono } from "hono";
import {
  auditTime,
  createAccessTokenSchema,
  isAppError,
  toPlainDetail,
} from "../../domain/index.ts";
import type { AuditPage, AuditRequest, CreatedAccessToken } from "../../domain/index.ts";
import { accessLines } from "../models/access.ts";
import { sentence } from "../models/templates.ts";
import { auditPage } from "../pages/audit.ts";
import {
  accessTokenMadePage,
  accessTokensPage,
  listTokenColumns,
  newAccessTokenPage,
  type AccessTokenForm,
} from "../pages/access-tokens.ts";
import {
  act,
  showConfirmation,
  callContext,
  readForm,
  withNotice,
  type FormBody,
} from "./actions.ts";
import { pagePath } from "./addresses.ts";
import { submissionKey } from "./cluster.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { createSubmissions } from "./submissions.ts";
import { PAGE_ROWS, takeListPage } from "../models/paging.ts";

/** Number of created tokens to remember, so that a double click creates only one. */
const TOKENS_KEPT = 8;

export function registerAccess(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  app.get("/tokens", (c) => {
    const { items, required } = services.accessTokens.list();
    const list = takeListPage(
      items,
      pagePath(c),
      (token) => [token.name, token.token_id, token.role, token.project, token.state],
      { columns: listTokenColumns(clock.now()) },
    );
    return ui.show(c, {
      title: "Access tokens",
      tone: "idle",
      section: "tokens",
      path: list.path,
      jsonUrl: "/v1/tokens",
      command: accessLines.list(),
      body: accessTokensPage(list, required, clock.now()),
    });
  });
  registerCreate(app, ui);
  registerRevoke(app, ui);
  registerAudit(app, ui);
}

const readFormValues = (form: FormBody): AccessTokenForm => ({
  name: (form["name"] ?? "").trim(),
  role: form["role"] ?? "",
  project: (form["project"] ?? "").trim(),
  templates: form["templates"] ?? "",
  ttl_seconds: form["ttl_seconds"] ?? "",
  e2b: form["e2b"] ?? "",
});

function parseRequest({ name, role, project, templates, ttl_seconds: ttl, e2b }: AccessTokenForm) {
  const patterns = templates.split(/[\s,]+/).filter((word) => word !== "");
  return createAccessTokenSchema.safeParse({
    role,
    ...(name === "" ? {} : { name }),
    ...(project === "" ? {} : { project }),
    ...(patterns.length === 0 ? {} : { templates: patterns }),
    ...(ttl === "" ? {} : { ttl_seconds: Number(ttl) }),
    ...(e2b === "on" ? { e2b: true } : {}),
  });
}

function registerCreate(app: Hono<UiEnv>, ui: Ui): void {
  const made = createSubmissions<CreatedAccessToken>(TOKENS_KEPT);
  const show = (c: UiContext, values: AccessTokenForm, problem = "") =>
    ui.show(
      c,
      {
        title: problem === "" ? "Make an access token" : "Not made: access token",
        tone: problem === "" ? "idle" : "bad",
        section: "tokens",
        path: "/ui/tokens/new",
        body: newAccessTokenPage(ui.pageContext(c), values, problem),
      },
      problem === "" ? 200 : 422,
    );
  const initial = readFormValues({ role: "read", ttl_seconds: String(30 * 86_400) });
  app.get("/tokens/new", (c) => show(c, { ...initial, project: c.req.query("project") ?? "" }));
  app.post("/tokens", async (c) => {
    const form = await readForm(c);
    const values = readFormValues(form);
    const { data, error: wrong } = parseRequest(values);
    if (data === undefined) {
      const [issue] = wrong.issues;
      return show(
        c,
        values,
        sentence(`${String(issue?.path[0] ?? "")} ${toPlainDetail(issue?.message ?? "")}`),
      );
    }
    const key = submissionKey(c, form);
    let token: CreatedAccessToken;
    try {
      token = await made.once(key, () => ui.services.accessTokens.create(data, callContext(c)));
    } catch (error) {
      if (
        !isAppError(error) ||
        !["no_quorum", "access_token_name_taken", "project_not_found"].includes(error.code)
      ) {
        throw error;
      }
      c.set("failure", error);
      return show(c, values, sentence(error.message));
    }
    return ui.show(c, {
      title: "The token is made",
      tone: "ok",
      section: "tokens",
      path: "/ui/tokens",
      command: accessLines.create(data),
      body: accessTokenMadePage(token, ui.clock.now()),
    });
  });
}

function registerRevoke(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  app.get("/tokens/:id/revoke", (c) => {
    const id = c.req.param("id");
    const token = ui.services.accessTokens.list().items.find((token) => token.token_id === id);
    return showConfirmation(ui, c, "tokens", {
      title: `Revoke the token ${token?.name ?? id}?`,
      effects: [
        "Requests with it are refused at every node, and sign-ins with it end.",
        "Sandboxes that it has started go on.",
      ],
      action: `/ui/tokens/${encodeURIComponent(id)}/revoke`,
      verb: "Revoke token",
      kind: "danger",
      command: accessLines.revoke(id),
      back: "/ui/tokens",
      ...(token === undefined ? { blocked: "The token does not exist." } : {}),
    });
  });
  app.post("/tokens/:id/revoke", (c) =>
    act(c, submissions, async (_form, context) => {
      await ui.services.accessTokens.revoke(c.req.param("id"), context);
      return withNotice("/ui/tokens", "token-revoked");
    }),
  );
}

function registerAudit(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const given = (c: UiContext): AuditRequest => {
    const names = ["since", "actor", "action", "subject", "node", "next_token"] as const;
    return Object.fromEntries(
      names.flatMap((name) => {
        const value = (c.req.query(name) ?? "").trim().slice(0, 16_384);
        return value === "" ? [] : [[name, value]];
      }),
    );
  };
  const found = async (request: AuditRequest): Promise<AuditPage> => {
    const { since, ...rest } = request;
    const from = since === undefined ? {} : { since: auditTime(since, clock.now(), "since") };
    return services.audit.search({ ...rest, ...from, limit: PAGE_ROWS });
  };
  app.get("/audit", async (c) => {
    const request = given(c);
    let page: AuditPage = { items: [], read_to: "", unanswered: [] };
    let problem = "";
    try {
      page = await found(request);
    } catch (error) {
      if (!isAppError(error) || error.row.status >= 500) throw error;
      problem = sentence(error.message);
    }
    return ui.show(
      c,
      {
        title: "Audit trail",
        tone: problem === "" ? "idle" : "bad",
        section: "audit",
        path: pagePath(c),
        jsonUrl: `/v1/audit${new URL(c.req.url).search}`,
        command: accessLines.audit(request),
        body: auditPage(page, request, pagePath(c), problem, clock.now()),
      },
      problem === "" ? 200 : 422,
    );
  });
}
