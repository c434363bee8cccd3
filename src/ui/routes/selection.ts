/** Confirms and runs an action for several rows of a list. One failure does not stop the others. */
import type { Hono } from "hono";
import { AppError, LIMITS, isAppError, shellWord } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { html, join } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { SELECTABLE, SELECTION_ACTIONS, type ListName } from "../models/selection.ts";
import { sentence } from "../models/templates.ts";
import { moveBody, targetField } from "../pages/move.ts";
import { nameOfTemplate } from "../models/lookups.ts";
import { callContext, readForm, showConfirmation, withNotice, type FormBody } from "./actions.ts";
import { findListQuery, withListQuery } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { callApi } from "./sandbox-calls.ts";
import { submissionKey, createSubmissions } from "./submissions.ts";
import { inputFields } from "../fragments/inputs.ts";

type Action = (typeof SELECTION_ACTIONS)[number];
/** Errors by id. */
type Failures = ReadonlyMap<string, AppError>;

const AT_ONCE = 4;

/** @throws AppError invalid_request */
function checkIds(given: readonly string[]): string[] {
  const ids = [...new Set(given.filter((id) => id !== ""))];
  if (ids.length <= LIMITS.pageMax && ids.every((id) => /^\S{1,256}$/.test(id))) return ids;
  throw new AppError("invalid_request", `select at most ${LIMITS.pageMax} rows of the list`);
}

function runOne(
  ui: Ui,
  c: UiContext,
  { list, name }: Action,
  id: string,
  form: FormBody,
): Promise<unknown> {
  switch (list) {
    case "sandboxes":
      return callApi(
        ui,
        c,
        id,
        name === "delete"
          ? { method: "DELETE" }
          : { method: "POST", path: `/${name}`, body: name === "move" ? moveBody(form) : "{}" },
      );
    case "volumes":
      return callApi(ui, c, id, { collection: "volumes", method: "DELETE" });
    case "templates":
      return ui.services.templates.delete(id, {}, callContext(c));
    case "snapshots":
      return ui.services.snapshots.delete(id, {}, callContext(c));
  }
}

/** Runs the work for a few ids at a time, and returns its errors. */
async function forEach(
  ids: readonly string[],
  work: (id: string) => Promise<unknown>,
): Promise<Failures> {
  const failures = new Map<string, AppError>();
  const waiting = ids.values();
  const worker = async () => {
    for (const id of waiting) {
      try {
        const result = await work(id);
        if (result instanceof Response) await result.arrayBuffer();
      } catch (error) {
        if (!isAppError(error)) throw error;
        failures.set(id, error);
      }
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  return failures;
}

/** People know the rows by their names. One that is gone keeps its id. */
async function findNames(ui: Ui, list: ListName, ids: readonly string[]) {
  const names = new Map<string, string | undefined>();
  await forEach(list === "volumes" ? [] : ids, async (id) => {
    const name = list === "sandboxes" ? undefined : nameOfTemplate(ui.services)(id);
    names.set(id, name);
  });
  return (id: string): string => (names.get(id) ? `${names.get(id) ?? ""} (${id})` : id);
}

async function confirm(
  ui: Ui,
  c: UiContext,
  action: Action,
  ids: readonly string[],
  /** Filter and page of the list, to which the visitor returns. */
  query: string,
  result?: { readonly failures: Failures; readonly done: number },
): Promise<Response> {
  const { list, name, verb, effect, path } = action;
  const { noun } = SELECTABLE[list];
  const getName = await findNames(ui, list, ids);
  const items = ids.map((id) => {
    const error = result?.failures.get(id);
    return html`<li>
      ${getName(id)}${error && html`<p class="err">${sentence(error.message)}</p>`}
    </li>`;
  });
  const target = name === "move" ? targetField(ui.services.nodes.list()) : {};
  const what = count(ids.length, noun, list);
  return showConfirmation(
    ui,
    c,
    list,
    {
      title: `${verb} ${what}?`,
      effects: [effect],
      action: `/ui${path}`,
      verb: `${verb} ${what}`,
      kind: name === "delete" ? "danger" : "primary",
      command: `for id in ${ids.map(shellWord).join(" ")}; do ${commandLines.of(noun === "template" ? "tpl" : noun, name)} "$id"; done`,
      back: query === "" ? `/ui/${list}` : `/ui/${list}?${query}`,
      fields: html`<input type="hidden" name="ids" value="${ids.join(" ")}" /><input
          type="hidden"
          name="query"
          value="${query}"
        />
        <ul>
          ${join(items)}
        </ul>
        ${inputFields((target.inputs ?? []).map((input) => ({ ...input, flag: undefined })))}`,
      problem: result && `Done for ${result.done}. It failed for ${what}:`,
      blocked:
        ids.length === 0 ? "Nothing is selected. Tick rows of the list first." : target.blocked,
    },
    result === undefined ? 200 : 409,
  );
}

export function registerSelection(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<Failures>();
  for (const action of SELECTION_ACTIONS) {
    app.get(action.path, (c) =>
      confirm(
        ui,
        c,
        action,
        checkIds(c.req.queries("id") ?? []),
        findListQuery(c, `/ui/${action.list}`),
      ),
    );
    app.post(action.path, async (c) => {
      const form = await readForm(c);
      const ids = checkIds((form["ids"] ?? "").split(" "));
      if (ids.length === 0) throw new AppError("invalid_request", "nothing is selected");
      c.set("subject", ids.join(" "));
      const failures = await submissions.once(submissionKey(c, form), () =>
        forEach(ids, (id) => runOne(ui, c, action, id, form)),
      );
      const query = form["query"] ?? "";
      if (failures.size === 0)
        return c.redirect(
          withListQuery(withNotice(`/ui/${action.list}`, "selection-done"), query),
          303,
        );
      c.set("failure", [...failures.values()][0]);
      const failed = ids.filter((id) => failures.has(id));
      return confirm(ui, c, action, failed, query, { failures, done: ids.length - failed.length });
    });
  }
}
