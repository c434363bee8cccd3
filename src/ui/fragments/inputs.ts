/** The inputs of forms, with their hints and errors. */
import { html, join, nothing, type Html } from "../frame/html.ts";
import {
  isSecretInput,
  splitLines,
  type Input,
  type InputProblems,
  type InputValues,
} from "../models/inputs.ts";
import { prose } from "../frame/bits.ts";

export const selectOptions = (all: readonly (readonly [string, string])[], chosen: string): Html =>
  join(
    all.map(([value, text]) =>
      value === chosen
        ? html`<option value="${value}" selected>${text}</option>`
        : html`<option value="${value}">${text}</option>`,
    ),
  );

const idOf = (name: string): string => name.replaceAll(".", "-");

function textControl({ name, options }: Input, state: Html, value: string): Html {
  const list = `l-${idOf(name)}`;
  return html`<input
      type="text"
      ${state}
      value="${value}"
      ${options === undefined ? nothing : html`list="${list}"`}
      spellcheck="false"
      autocapitalize="off"
      autocomplete="off"
    />${options && html`<datalist id="${list}">${selectOptions(options, "")}</datalist>`}`;
}

function control(input: Input, value: string, described: string, wrong: boolean): Html {
  const state = html`id="f-${idOf(input.name)}" name="${input.name}" aria-describedby="${described}"
  ${wrong ? html`aria-invalid="true"` : nothing}
  ${input.required === true ? html`required` : nothing} `;
  switch (input.kind ?? "text") {
    case "lines":
      return html`<textarea
        ${state}
        ${isSecretInput(input) && html`class="secret"`}
        rows="3"
        spellcheck="false"
      >
${value}</textarea>`;
    case "password":
      return html`<input type="password" ${state} autocomplete="off" />`;
    case "number":
      return html`<input type="number" min="1" max="65535" ${state} value="${value}" />`;
    case "select":
      return html`<select ${state}>
        ${selectOptions(input.options ?? [], value)}
      </select>`;
    case "checkbox":
      return html`<input type="checkbox" ${state} ${value === "" ? nothing : html`checked`} />`;
    case "hidden":
      return html`<input type="hidden" name="${input.name}" value="${value}" />`;
    case "choices":
      return join(
        (input.options ?? []).map(
          ([choice, text]) =>
            html`<label class="pick"
              ><input
                type="checkbox"
                name="${input.name}"
                value="${choice}"
                ${splitLines(value).includes(choice) ? html`checked` : nothing}
              />${text}</label
            >`,
        ),
      );
    case "text":
      return textControl(input, state, value);
  }
}

function field(input: Input, values: InputValues, problems: InputProblems): Html {
  const id = idOf(input.name);
  const problem = problems[input.name];
  const ids = `h-${id}${problem === undefined ? "" : ` e-${id}`}`;
  const label = html`<label for="f-${id}">${input.label}</label>`;
  const value = isSecretInput(input) ? "" : (values[input.name] ?? "");
  const element = control(input, value, ids, problem !== undefined);
  if (input.kind === "hidden") return element;
  const notes = html`<p class="hint" id="h-${id}">${input.hint}</p>
    ${problem === undefined ? nothing : html`<p class="err" id="e-${id}">${problem}</p>`}`;
  if (input.kind === "choices") {
    return html`<fieldset class="field" id="f-${id}" aria-describedby="${ids}">
      <legend>${input.label}</legend>
      ${element}${notes}
    </fieldset>`;
  }
  return html`<div class="field">
    ${input.kind === "checkbox" ? html`<span class="pick">${element}${label}</span>` : join([label, element])}
    ${notes}
  </div>`;
}

export const inputFields = (
  inputs: readonly Input[],
  values: InputValues = {},
  problems: InputProblems = {},
): Html => join(inputs.map((input) => field(input, values, problems)));

/** Inputs that are rarely needed. They are open if one has a value or an error. */
export function foldedFields(
  id: string,
  title: string,
  inputs: readonly Input[],
  values: InputValues,
  problems: InputProblems,
): Html {
  const isOpen = inputs.some(
    ({ name }) => (values[name] ?? "") !== "" || problems[name] !== undefined,
  );
  return html`<details id="${id}" ${isOpen ? html`open` : nothing}>
    <summary>${title}</summary>
    <div class="grid">${inputFields(inputs, values, problems)}</div>
  </details>`;
}

export function problemSummary(
  inputs: readonly Input[],
  problems: InputProblems,
  advice?: string,
): Html {
  const entries = Object.entries(problems);
  if (entries.length === 0) return nothing;
  const item = ([name, text]: (typeof entries)[number]): Html => {
    const label = inputs.find((input) => input.name === name)?.label;
    return label === undefined
      ? html`<li>${text}</li>`
      : html`<li><a href="#f-${idOf(name)}">${label}</a>: ${text}</li>`;
  };
  return html`<div class="problems" role="alert" id="problems">
    <p><b>Not done.</b></p>
    <ul>
      ${join(entries.map(item))}
    </ul>
    ${advice && html`<p><b>What to try</b> ${prose(advice)}</p>`}
  </div>`;
}
