/** Serves the form of each action, and sends its request to the API. */
import type { Hono } from "hono";
import { type ApiRequest, isAppError } from "../../domain/index.ts";
import { type Action, type Outcome, findObstacle, toRequest } from "../actions/action.ts";
import { ACTIONS } from "../actions/all.ts";
import type { CallOptions, Visitor } from "../frame/visitor.ts";
import { type InputValues, readFields } from "../models/inputs.ts";
import { unlessRefused } from "../models/lookups.ts";
import { type FormState, allInputs, formPreview } from "../pages/action-form.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import {
  assertAllowed,
  catchRefusal,
  formAddress,
  leaveAuditToApi,
  readValues,
  showForm,
  showOutcome,
} from "./form-requests.ts";
import { createSubmissions, submissionKey } from "./submissions.ts";

/** @throws AppError of the API */
export async function runAction(
  action: Action,
  subject: unknown,
  visitor: Visitor,
  request: ApiRequest,
  options?: CallOptions,
): Promise<Outcome> {
  const result = await (action.send?.(request, visitor, subject) ?? visitor.call(request, options));
  const outcome = action.done(result, subject, visitor);
  return typeof outcome === "string" ? { notice: outcome } : outcome;
}

/** @throws AppError if the subject does not exist */
export async function describeForm(ui: Ui, c: UiContext, action: Action, sent: InputValues) {
  const visitor = c.get("visitor");
  const subject = await action.on.find(visitor, c.req.param("id") ?? "", c.req.query());
  const described = await action.describe(subject, visitor, sent);
  const form = {
    ...described,
    obstacle: findObstacle(action, subject, visitor) ?? described.obstacle,
  };
  const values = c.req.method === "POST" ? sent : (form.initial ?? {});
  const buildRequest = (isDraft: boolean) =>
    toRequest(action, subject, visitor, readFields(allInputs(form), values, isDraft));
  const command = unlessRefused(() => ui.toCommandLine?.(buildRequest(true)));
  const back = action.on.page(subject);
  const state: FormState = { action, form, values, address: formAddress(c), back, command };
  return { state, subject, buildRequest };
}

export function registerForms(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<{ outcome: Outcome; back: string }>();
  for (const action of ACTIONS) {
    app.get(action.path, async (c) => {
      assertAllowed(ui, c, action);
      return showForm(ui, c, (await describeForm(ui, c, action, await readValues(c))).state);
    });
    app.post(`/preview${action.path}`, async (c) => {
      assertAllowed(ui, c, action);
      leaveAuditToApi(c);
      return c.html(formPreview((await describeForm(ui, c, action, await readValues(c))).state));
    });
    if (action.transfer !== undefined) continue;
    app.post(action.path, async (c) => {
      assertAllowed(ui, c, action);
      const values = await readValues(c);
      leaveAuditToApi(c);
      // The subject is found only once, because a repeated deletion would not find it.
      const done = await catchRefusal(() =>
        submissions.once(submissionKey(c, values), async () => {
          const { state, subject, buildRequest } = await describeForm(ui, c, action, values);
          const outcome = await runAction(action, subject, c.get("visitor"), buildRequest(false));
          return { outcome, back: state.back };
        }),
      );
      if (!isAppError(done)) return showOutcome(ui, c, action, done.outcome, done.back);
      const { state } = await describeForm(ui, c, action, values);
      return showForm(ui, c, { ...state, refusal: done });
    });
  }
}
