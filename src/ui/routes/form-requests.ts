/** What the requests of all forms share: the session's token, the values, and the responses. */
import { AppError, isAppError } from "../../domain/index.ts";
import { type Action, type Outcome, isAllowed } from "../actions/action.ts";
import { html } from "../frame/html.ts";
import { isSessionToken } from "../frame/session.ts";
import type { InputValues } from "../models/inputs.ts";
import { type FormState, actionForm } from "../pages/action-form.ts";
import type { Ui, UiContext } from "./context.ts";
import { keepAccess } from "./sign-in-cookie.ts";

/** @throws AppError forbidden if the token does not belong to this session */
export function assertToken(c: UiContext, sent: string | undefined): void {
  if (isSessionToken(c.get("session"), sent)) return;
  throw new AppError(
    "forbidden",
    "the form is from an older session; reload the page and send it again",
  );
}

/**
 * Returns the texts of the address's query and of a posted form. A name that is repeated has one
 * line for each value.
 * @throws AppError forbidden, invalid_request
 */
export async function readValues(c: UiContext): Promise<InputValues> {
  const isPost = c.req.method === "POST";
  const body = isPost
    ? await c.req.parseBody({ all: true }).catch(() => {
        throw new AppError("invalid_request", "the form is malformed or cut off");
      })
    : {};
  const values: InputValues = Object.fromEntries(
    Object.entries({ ...c.req.queries(), ...body }).map(([name, sent]) => [
      name,
      [sent]
        .flat()
        .filter((value) => typeof value === "string")
        .join("\n"),
    ]),
  );
  if (isPost) assertToken(c, values["csrf_token"] ?? c.req.header("x-csrf-token"));
  return values;
}

/** A form can tell of things that only those who may send it should see. @throws AppError forbidden */
export function assertAllowed(ui: Ui, c: UiContext, action: Action): void {
  const visitor = c.get("visitor");
  if (isAllowed(action, visitor)) return;
  const { actor, role = "none" } = visitor.caller;
  const need = ui.api.findMissingRole(visitor.caller, action.route);
  throw new AppError(
    "forbidden",
    need === undefined
      ? "this is not for a project's token"
      : `this needs the role ${need}, and ${actor} has the role ${role}`,
  );
}

/** The API writes the audit rows of a form's requests, so the page writes none. */
export const leaveAuditToApi = (c: UiContext): void => c.set("passedOn", true);

/** Returns the error instead of throwing it, if it is a refusal. */
export const catchRefusal = <T>(work: () => T | Promise<T>): Promise<T | AppError> =>
  Promise.try(work).catch((error: unknown) => {
    if (isAppError(error)) return error;
    throw error;
  });

/** The form's address below `/ui`, also for a request of its preview. */
export function formAddress(c: UiContext): string {
  const { pathname, search } = new URL(c.req.url);
  return pathname.replace(/^\/ui(\/preview)?/, "") + search;
}

export function showForm(ui: Ui, c: UiContext, state: FormState): Promise<Response> {
  const { action, form, refusal } = state;
  const view = {
    title: refusal === undefined ? form.title : `Not done: ${form.title}`,
    tone: refusal === undefined ? "idle" : "bad",
    section: action.on.section,
    isStatic: true,
    body: actionForm(ui.pageContext(c), state),
  } as const;
  return ui.show(c, view, refusal?.row.status);
}

/** @param back the page that follows, unless the outcome names another */
export async function showOutcome(
  ui: Ui,
  c: UiContext,
  { on }: Action,
  outcome: Outcome,
  back: string,
): Promise<Response> {
  if ("body" in outcome) {
    if (outcome.token !== undefined) keepAccess(ui, c, outcome.token);
    const body = html`<section class="card confirm long" id="confirm">
      <h1 id="confirm-title">${outcome.title}</h1>
      ${outcome.body}
    </section>`;
    return ui.show(c, { title: outcome.title, tone: "ok", section: on.section, body });
  }
  ui.notify(c, outcome.notice);
  const path = outcome.path ?? back;
  // A dialog returns to the list below it with the list's filter and page.
  const referrer = URL.parse(c.req.header("referer") ?? "");
  const address = referrer?.pathname === path ? path + referrer.search : path;
  if (c.req.header("hx-request") === undefined) return c.redirect(address, 303);
  return c.body(null, 204, { "hx-redirect": address });
}
