/** Runs an action for the ticked rows of a list. One refusal does not stop the others. */
import type { Hono } from "hono";
import PQueue from "p-queue";
import { AppError, LIMITS, isAppError } from "../../domain/index.ts";
import { type Action, findObstacle, selectionPath, toRequest } from "../actions/action.ts";
import { ACTIONS } from "../actions/all.ts";
import { count } from "../frame/format.ts";
import { html, join } from "../frame/html.ts";
import type { Visitor } from "../frame/visitor.ts";
import { type InputValues, readFields } from "../models/inputs.ts";
import { unlessRefused } from "../models/lookups.ts";
import { sentence } from "../models/templates.ts";
import { type FormState, formPreview } from "../pages/action-form.ts";
import { runAction } from "./action-forms.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import {
  assertAllowed,
  catchRefusal,
  leaveAuditToApi,
  readValues,
  showForm,
  showOutcome,
} from "./form-requests.ts";
import { createSubmissions, submissionKey } from "./submissions.ts";

const AT_ONCE = 4;
const CHANGED = "it has changed since the form was shown: send the form again to include it";

interface Row {
  readonly key: string;
  readonly name: string;
  readonly subject?: unknown;
  /** Why the row stays as it is. */
  readonly obstacle: string | undefined;
}

const mapRows = <From>(
  items: readonly From[],
  work: (item: From) => Promise<Row>,
): Promise<Row[]> =>
  new PQueue({ concurrency: AT_ONCE }).addAll(items.map((item) => () => work(item)));

/** @throws AppError invalid_request */
function findRows(action: Action, visitor: Visitor, values: InputValues): Promise<Row[]> {
  const keys = [...new Set(values["id"]?.match(/\S+/g))];
  if (keys.length > LIMITS.pageMax)
    throw new AppError("invalid_request", `select at most ${LIMITS.pageMax} rows of the list`);
  return mapRows(keys, async (key) => {
    const subject = await catchRefusal(() => action.on.find(visitor, key, {}));
    if (isAppError(subject)) return { key, name: key, obstacle: subject.message };
    return {
      key,
      name: action.on.name(subject),
      subject,
      obstacle: findObstacle(action, subject, visitor),
    };
  });
}

const listInputs = (action: Action, visitor: Visitor) => action.selection?.inputs?.(visitor) ?? [];

const buildRequest = (action: Action, { subject }: Row, visitor: Visitor, values: InputValues) =>
  toRequest(action, subject, visitor, readFields(listInputs(action, visitor), values));

/** The filter and page of the list, to which the visitor returns. */
function findListQuery(c: UiContext, list: string, values: InputValues): string {
  const referrer = URL.parse(c.req.header("referer") ?? "");
  return new URLSearchParams(
    referrer?.pathname === list ? referrer.search : values["query"],
  ).toString();
}

function describeRows(
  ui: Ui,
  c: UiContext,
  action: Action,
  rows: readonly Row[],
  values: InputValues,
  isRetry = false,
): FormState {
  const visitor = c.get("visitor");
  const list = `/ui/${action.on.section}`;
  const query = findListQuery(c, list, values);
  const free = rows.filter(({ obstacle }) => obstacle === undefined);
  const commands = free.map((row) =>
    unlessRefused(() => ui.toCommandLine?.(buildRequest(action, row, visitor, values))),
  );
  const items = rows.map(
    ({ key, name, obstacle }) =>
      html`<li>
        <input
          type="hidden"
          name="id"
          value="${key}"
        />${obstacle && !isRetry && html`<input type="hidden" name="stays" value="${key}" />`}${name}${obstacle && html`<p class="err">${sentence(obstacle)}</p>`}
      </li>`,
  );
  const verb = `${action.label} ${count(rows.length, "selected row")}`;
  return {
    action,
    form: {
      title: `${verb}?`,
      effects: [action.selection?.effect ?? ""],
      details: html`<input type="hidden" name="query" value="${query}" />
        <ul>
          ${join(items)}
        </ul>`,
      verb,
      inputs: listInputs(action, visitor),
      obstacle: rows.length === 0 ? "Nothing is selected. Tick rows of the list first." : undefined,
    },
    values,
    address: selectionPath(action),
    back: query === "" ? list : `${list}?${query}`,
    command: commands.includes(undefined) ? undefined : commands.join("; "),
  };
}

export function registerSelections(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<Row[]>();
  for (const action of ACTIONS.filter(({ selection }) => selection !== undefined)) {
    const describe = async (c: UiContext) => {
      assertAllowed(ui, c, action);
      const values = await readValues(c);
      leaveAuditToApi(c);
      const rows = await findRows(action, c.get("visitor"), values);
      return { rows, values, state: describeRows(ui, c, action, rows, values) };
    };
    const path = selectionPath(action);
    app.get(path, async (c) => showForm(ui, c, (await describe(c)).state));
    app.post(`/preview${path}`, async (c) => c.html(formPreview((await describe(c)).state)));
    app.post(path, async (c) => {
      const { rows, values, state } = await describe(c);
      if (rows.length === 0) throw new AppError("invalid_request", "nothing is selected");
      const visitor = c.get("visitor");
      const staying = new Set(values["stays"]?.split("\n"));
      const runRow = async (row: Row): Promise<Row> => {
        if (row.obstacle !== undefined) return row;
        // The visitor has agreed to a form which said that this row stays.
        if (staying.has(row.key)) return { ...row, obstacle: CHANGED };
        const result = await catchRefusal(() =>
          runAction(action, row.subject, visitor, buildRequest(action, row, visitor, values)),
        );
        return isAppError(result) ? { ...row, obstacle: result.message } : row;
      };
      const ended = await submissions.once(submissionKey(c, values), () => mapRows(rows, runRow));
      const failed = ended.filter(({ obstacle }) => obstacle !== undefined);
      if (failed.length === 0)
        return showOutcome(
          ui,
          c,
          action,
          { notice: "Done for all that were selected." },
          state.back,
        );
      const refusal = new AppError(
        "wrong_status",
        `Done for ${rows.length - failed.length}. It failed for ${failed.length}:`,
        {
          meta: { hint: "Remove the reasons below, then send the form again." },
        },
      );
      return showForm(ui, c, { ...describeRows(ui, c, action, failed, values, true), refusal });
    });
  }
}
