import { DEFAULT_COPIES, BUILTIN_IMAGE, LOCAL_IMAGE_FORMS } from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import { formFields, submitButton, type PageContext } from "../frame/layout.ts";
import type { Field, FormProblems, FormValues } from "../frame/form.ts";
import { commandLines } from "../models/command-lines.ts";
import { foldedFields, inputFields, problemSummary } from "../fragments/inputs.ts";
import type { Input } from "../models/inputs.ts";
import { commandBox } from "../frame/bits.ts";

const MAIN: readonly Input<Field>[] = [
  {
    name: "source_image_ref",
    label: "Image",
    hint: `As in docker pull, or ${BUILTIN_IMAGE}, ${LOCAL_IMAGE_FORMS}`,
    required: true,
  },
  {
    name: "writable_layer_size",
    label: "Writable layer size",
    hint: "Free space for the sandbox, such as 512Mi or 2Gi",
    required: true,
  },
  {
    name: "display_name",
    label: "Name",
    hint: "Lower-case letters, digits and dashes; optional",
  },
];
const REGISTRY: readonly Input<Field>[] = [
  { name: "registry_username", label: "Registry user", hint: "Only for images that need one" },
  {
    name: "registry_password",
    label: "Registry password",
    hint: "Only used for this pull, never stored or logged",
    kind: "password",
  },
];
const GUEST: readonly Input<Field>[] = [
  { name: "exposed_ports", label: "Ports", hint: "Ports that sandboxes offer, such as 8080, 9000" },
  {
    name: "probe_port",
    label: "Readiness port",
    hint: "HTTP port that shows when the guest is ready",
    kind: "number",
  },
  { name: "probe_path", label: "Readiness path", hint: "any response is enough by default" },
  { name: "cpu", label: "Processors", hint: "Such as 1 or 500m" },
  { name: "mem", label: "Memory", hint: "Such as 256Mi" },
  {
    name: "command",
    label: "Command",
    hint: "One argument per line; the image's own by default",
    kind: "lines",
  },
  { name: "envs", label: "Environment", hint: "NAME=value, one per line", kind: "lines" },
  { name: "labels", label: "Labels", hint: "key=value, one per line", kind: "lines" },
  {
    name: "on_demand",
    label: "On demand",
    hint: "Only some nodes hold the whole image; the others fetch what sandboxes read",
    kind: "checkbox",
  },
  {
    name: "copies",
    label: "Copies",
    hint: `With on demand: nodes that hold the whole image; default ${DEFAULT_COPIES}`,
    kind: "number",
  },
];

/** The form, either empty or with the submitted values and their errors. */
export function newTemplatePage(
  page: PageContext,
  values: FormValues,
  problems: FormProblems,
): Html {
  const more = [...REGISTRY, ...GUEST];
  return html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/templates">Templates</a></p>
        <h1>New template</h1>
        <p class="lead">
          The image is pulled, written as a root filesystem, booted once and snapshotted.
        </p>
      </div>
    </div>
    <form class="card form" method="post" action="/ui/templates" id="new-template">
      ${formFields(page)}${problemSummary([...MAIN, ...more], problems)}
      ${inputFields(MAIN, values, problems)}
      ${foldedFields("registry-options", "Registry credentials and guest options", more, values, problems)}
      <div class="acts">
        ${submitButton(page, "Create template", "primary")}<a class="btn" href="/ui/templates"
          >Back</a
        >
      </div>
    </form>
    ${commandBox(
      commandLines.create(values.source_image_ref ?? "", values.writable_layer_size || "1Gi"),
    )}`;
}
