/** Form that imports a bundle. */
import type { ImportFields } from "../models/bundles.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox } from "../frame/bits.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { formFields, submitButton, type PageContext } from "../frame/layout.ts";

const textField = (name: string, label: string, hint: string, value: string | undefined): Html =>
  html`<div class="field">
    <label for="i-${name}">${label}</label
    ><input
      id="i-${name}"
      name="${name}"
      value="${value ?? ""}"
      maxlength="8192"
      spellcheck="false"
      autocapitalize="off"
      autocomplete="off"
      aria-describedby="h-i-${name}"
    />
    <p class="hint" id="h-i-${name}">${hint}</p>
  </div>`;

/** The file is the last field, so that all other fields are known when it arrives. */
export const importPage = (page: PageContext, fields: ImportFields, problem: string): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/templates">Templates</a></p>
        <h1>Import a bundle</h1>
        <p class="lead">
          A template or snapshot as one signed file. All of it is verified before any of it is seen.
        </p>
      </div>
    </div>
    <form class="card form" method="post" action="/ui/import" enctype="multipart/form-data">
      ${formFields(page)}
      ${
        problem === ""
          ? nothing
          : html`<div class="problems" role="alert" id="problems">
              <p><b>Not imported.</b> ${problem}</p>
            </div>`
      }
      <div class="grid">
        ${textField("display_name", "Name", "Replaces the name in the bundle", fields["display_name"])}
        ${textField("template_id", "Id", "Replaces the id in the bundle", fields["template_id"])}
        ${textField("nodes", "Nodes", "Nodes that may have it. Blank means all", fields["nodes"])}
        ${textField(
          "trust",
          "Trusted keys",
          "Keys of signers outside of this cluster. They gain full control over the content of your guests",
          fields["trust"],
        )}
      </div>
      <div class="pick">
        <input
          type="checkbox"
          id="i-new-id"
          name="new_id"
          value="on"
          ${fields["new_id"] === "on" ? html` checked` : nothing}
        />
        <label for="i-new-id">Under a new id</label>
      </div>
      <div class="field">
        <label for="i-file">Bundle</label
        ><input id="i-file" name="file" type="file" required aria-describedby="h-i-file" />
        <p class="hint" id="h-i-file">
          It is not kept in memory: only free disk space limits its size.
        </p>
      </div>
      <p class="hint" data-busy role="status" hidden>
        Sending; keep this page open. You are redirected when the last byte is verified.
      </p>
      <div class="acts">
        ${submitButton(page, "Import", "primary")}<a class="btn" href="/ui/templates">Back</a>
      </div>
    </form>
    ${commandBox(commandLines.importBundle("FILE"))}`;
