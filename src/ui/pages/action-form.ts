/** The form of an action, as a page or in a dialog. */
import type { AppError } from "../../domain/index.ts";
import type { Action, Form } from "../actions/action.ts";
import { foldedFields, inputFields, problemSummary } from "../fragments/inputs.ts";
import { commandBox, prose } from "../frame/bits.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { formFields, type PageContext } from "../frame/layout.ts";
import { describeAdvice } from "../models/advice.ts";
import { type Input, type InputValues, toProblems } from "../models/inputs.ts";
import { sentence } from "../models/templates.ts";

export const allInputs = ({ inputs = [], folded = {} }: Form): readonly Input[] => [
  ...inputs,
  ...Object.values(folded).flat(),
];

export interface FormState {
  readonly action: Action;
  readonly form: Form;
  readonly values: InputValues;
  /** The form's address below `/ui`, with its query. */
  readonly address: string;
  readonly back: string;
  /** Absent if no command sends the same request. */
  readonly command: string | undefined;
  readonly refusal?: AppError | undefined;
}

const effectList = ({ effects = [] }: Form): Html =>
  html`<ul id="effects">
    ${join(effects.map((effect) => html`<li>${effect}</li>`))}
  </ul>`;

const sameAs = (command: string | undefined): Html =>
  html`<div id="same-as">${command && commandBox(command)}</div>`;

/** The parts that follow what the visitor types. */
export const formPreview = ({ form, command }: FormState): Html =>
  join([effectList(form), sameAs(command)]);

/** The last field of its form, so that all other fields are known when the file arrives. */
const FILE_FIELD = html`<div class="field">
    <label for="f-file">File</label><input id="f-file" name="file" type="file" required />
  </div>
  <p class="hint" data-busy role="status" hidden>Sending. Keep this page open.</p>`;

function fields(page: PageContext, state: FormState): Html {
  const { action, form, values, address, back, command, refusal } = state;
  const inputs = allInputs(form);
  const problems = refusal === undefined ? {} : toProblems(inputs, refusal);
  const groups = Object.entries(form.folded ?? {}).map(([title, group], at) =>
    foldedFields(`group-${at}`, title, group, values, problems),
  );
  const isUpload = action.transfer === "upload";
  // The script sends the form, so that a refusal also keeps what the daemon never sends back.
  const byScript = html`hx-post="/ui${address}" hx-select="#confirm" hx-target="#confirm"
  hx-swap="outerMorph ignoreTitle:true" hx-disable="#send"`;
  return html`<form
    id="action"
    method="post"
    action="/ui${address}"
    ${form.isNavigation === true || action.transfer ? nothing : byScript}
    ${isUpload && html`enctype="multipart/form-data"`}
  >
    ${formFields(page)}${problemSummary(inputs, problems, refusal && describeAdvice(refusal))}
    ${form.details}
    <div class="grid">${inputFields(form.inputs ?? [], values, problems)}</div>
    ${join(groups)}${isUpload && FILE_FIELD}
    <div class="acts">
      <button type="submit" id="send" class="btn solid ${form.tone ?? action.tone ?? "primary"}">
        ${form.verb ?? action.label}</button
      ><a class="btn" href="${back}" data-close>Cancel</a>
    </div>
    <div
      hx-post="/ui/preview${address}"
      hx-encoding="application/x-www-form-urlencoded"
      hx-trigger="input from:#action delay:150ms"
      hx-sync="this:replace"
      hx-select-oob="#effects,#same-as"
      hx-swap="none"
    >
      ${sameAs(command)}
    </div>
  </form>`;
}

export function actionForm(page: PageContext, state: FormState): Html {
  const { action, form, back, refusal } = state;
  const { obstacle, wayOut = nothing } = form;
  return html`<section class="card confirm ${action.isLong && "long"}" id="confirm">
    <h1 id="confirm-title">${form.title}</h1>
    ${effectList(form)}
    ${
      obstacle === undefined || refusal !== undefined
        ? fields(page, state)
        : html`<p class="err">${prose(sentence(obstacle))}</p>
            <div class="acts">${wayOut}<a class="btn" href="${back}" data-close>Back</a></div>`
    }
  </section>`;
}
