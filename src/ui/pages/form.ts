/** A page that consists of one form. */
import { pageHead, type Crumb } from "../frame/bits.ts";
import { foldedFields, formCommand, inputFields, problemSummary } from "../fragments/inputs.ts";
import { html, join, type Html } from "../frame/html.ts";
import { formFields, submitButton, type PageContext } from "../frame/layout.ts";
import type { Input, InputProblems, InputValues } from "../models/inputs.ts";

export interface FormPage {
  readonly title: string;
  readonly lead: string;
  readonly back: Crumb;
  readonly verb: string;
  /** The command's words before those of the inputs, such as `volume create`. */
  readonly command: string;
  readonly inputs: readonly Input[];
  /** Groups of further inputs, by their titles. */
  readonly folded?: Readonly<Record<string, readonly Input[]>>;
  readonly initial?: InputValues;
}

export const allInputs = ({ inputs, folded = {} }: FormPage): readonly Input[] => [
  ...inputs,
  ...Object.values(folded).flat(),
];

export function formPage(
  page: PageContext,
  form: FormPage,
  action: string,
  values: InputValues,
  problems: InputProblems,
): Html {
  const groups = Object.entries(form.folded ?? {}).map(([title, inputs], at) =>
    foldedFields(`group-${at}`, title, inputs, values, problems),
  );
  return html`${pageHead({ title: form.title, lead: form.lead, crumb: form.back })}
    <form class="card form" method="post" action="${action}">
      ${formFields(page)}${problemSummary(allInputs(form), problems)}
      <div class="grid">${inputFields(form.inputs, values, problems)}</div>
      ${join(groups)}
      <div class="acts">
        ${submitButton(page, form.verb, "primary")}<a class="btn" href="${form.back.href}">Back</a>
      </div>
    </form>
    ${formCommand(`templatecenter ${form.command}`, allInputs(form), values)}`;
}
