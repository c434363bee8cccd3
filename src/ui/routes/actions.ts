/** Forms that change something. Each has a confirmation page, a POST request, and a redirect. */
import type { Hono } from "hono";
import { AppError, isAppError } from "../../domain/index.ts";
import type { CallContext } from "../../domain/index.ts";
import type { PageView } from "../frame/layout.ts";
import { confirmPage, type Confirmation } from "../pages/confirm.ts";
import { findListQuery, withListQuery } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { assertToken } from "./form-requests.ts";
import { keepSettings, readSettings } from "../frame/session.ts";
import { type Submissions } from "./submissions.ts";
import { html } from "../frame/html.ts";
import type { NoticeCode } from "../models/notices.ts";

export type FormBody = Readonly<Record<string, string>>;

/**
 * Returns the form's text fields. @throws AppError forbidden if its token does not belong to this
 * session
 */
export async function readForm(c: UiContext): Promise<FormBody> {
  const body = await c.req.parseBody().catch(() => {
    throw new AppError("invalid_request", "the form is malformed or cut off");
  });
  const form = Object.fromEntries(
    Object.entries(body).filter((entry): entry is [string, string] => typeof entry[1] === "string"),
  );
  assertToken(c, form["csrf_token"] ?? c.req.header("x-csrf-token"));
  return form;
}

export function callContext(c: UiContext): CallContext {
  const { name, caller } = c.get("access");
  return {
    requestId: c.get("requestId"),
    actor: name ? `token:${name}` : `page:${c.get("session").id.slice(0, 8)}`,
    ...(caller === undefined ? {} : { caller }),
  };
}

export const withNotice = (path: string, code: NoticeCode): string => `${path}?notice=${code}`;

/** Performs a form's action once, then redirects to its result. */
export async function act(
  c: UiContext,
  submissions: Submissions<string>,
  run: (form: FormBody, context: CallContext) => Promise<string>,
): Promise<Response> {
  const form = await readForm(c);
  const sent = form["idempotency_key"] ?? "";
  const key = sent === "" ? "" : `${c.get("session").id} ${c.req.path} ${sent}`;
  const address = await submissions.once(key, () => run(form, callContext(c)));
  const [, list] = /^([^?]*)\?notice=/.exec(address) ?? [];
  return c.redirect(withListQuery(address, list === undefined ? "" : findListQuery(c, list)), 303);
}

/**
 * Like `act`, but shows errors that the visitor can correct in the form itself, with the submitted
 * values.
 * @param again shows the form's errors; returns undefined for errors that have their own page
 */
export async function actOrAgain(
  c: UiContext,
  submissions: Submissions<string>,
  run: (form: FormBody, context: CallContext) => Promise<string>,
  again: (error: AppError, form: FormBody) => Promise<Response> | undefined,
): Promise<Response> {
  try {
    return await act(c, submissions, run);
  } catch (error) {
    if (!isAppError(error) || error.row.status >= 500 || error.code === "forbidden") throw error;
    const response = again(error, await readForm(c));
    if (response === undefined) throw error;
    // Set for the audit row, because the request was refused although the response is a page.
    c.set("failure", error);
    return response;
  }
}

/** Shows the confirmation page, with status 409 or 422 after a refused request. */
export const showConfirmation = (
  ui: Ui,
  c: UiContext,
  section: PageView["section"],
  what: Confirmation,
  code: 200 | 409 | 422 = 200,
) =>
  ui.show(
    c,
    {
      title: code === 200 ? what.title : `Not done: ${what.title}`,
      tone: code === 200 ? "warn" : "bad",
      section,
      isStatic: true,
      body: confirmPage(ui.pageContext(c), what),
    },
    code,
  );

/** Registers the forms and their confirmation pages. */
export function registerActions(app: Hono<UiEnv>, ui: Ui): void {
  app.post("/settings", async (c) => {
    const form = await readForm(c);
    keepSettings(c, ui.services.nodeId, readSettings(form));
    return c.redirect(withNotice("/ui/help", "settings-saved"), 303);
  });
}

/** Explains that protection prevents a deletion, with a link that ends it. */
export const protectionBlock = (id: string, guard: string) => ({
  blocked: guard,
  wayOut: html`<a class="btn" href="/ui/templates/${id}/unprotect">Unprotect</a>`,
});
