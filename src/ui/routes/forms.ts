/**
 * Serves a form that is described by its inputs, and shows it again with the errors of a request.
 */
import type { Hono } from "hono";
import type { ZodType } from "zod";
import { isAppError, type CallContext } from "../../domain/index.ts";
import type { PageView } from "../frame/layout.ts";
import { toProblems, toRequest, type InputProblems, type InputValues } from "../models/inputs.ts";
import { allInputs, formPage, type FormPage } from "../pages/form.ts";
import { callContext, readForm } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { submissionKey, createSubmissions } from "./submissions.ts";

/** Few, because a result may be a page with a secret. */
const RESULTS_KEPT = 32;

export interface FormRoute<Request> {
  /** Below `/ui`, for both the page and its POST. */
  readonly path: string;
  readonly section: PageView["section"];
  readonly schema: ZodType<Request>;
  readonly describe: (c: UiContext) => FormPage | Promise<FormPage>;
  /** Returns the address of the result, or a page that can be shown only once. */
  readonly submit: (
    request: Request,
    context: CallContext,
    c: UiContext,
  ) => Promise<string | PageView>;
}

export function registerForm<Request>(app: Hono<UiEnv>, ui: Ui, route: FormRoute<Request>): void {
  const submissions = createSubmissions<string | PageView>(RESULTS_KEPT);
  const show = (c: UiContext, form: FormPage, values: InputValues, problems?: InputProblems) => {
    const path = new URL(c.req.url).pathname;
    return ui.show(
      c,
      {
        title: problems === undefined ? form.title : `Not done: ${form.title}`,
        tone: problems === undefined ? "idle" : "bad",
        section: route.section,
        isStatic: true,
        body: formPage(ui.pageContext(c), form, path, values, problems ?? {}),
      },
      problems === undefined ? 200 : 422,
    );
  };
  app.get(route.path, async (c) => {
    const form = await route.describe(c);
    return show(c, form, form.initial ?? {});
  });
  app.post(route.path, async (c) => {
    const values = await readForm(c);
    const form = await route.describe(c);
    try {
      const request = toRequest(allInputs(form), values, route.schema);
      const result = await submissions.once(submissionKey(c, values), () =>
        route.submit(request, callContext(c), c),
      );
      return typeof result === "string" ? c.redirect(result, 303) : await ui.show(c, result);
    } catch (error) {
      // Also when no node has capacity, the visitor must not lose what was typed.
      if (!isAppError(error) || ["internal", "forbidden"].includes(error.code)) throw error;
      c.set("failure", error);
      return show(c, form, values, toProblems(allInputs(form), error));
    }
  });
}
