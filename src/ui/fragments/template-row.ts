import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import { isActiveJob } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon } from "../frame/icons.ts";
import { formatSize } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import { contentBytes, replicaCounts, replicaViews, templateName } from "../models/templates.ts";
import { projectNote, selectBox, statusMark, timeAgo } from "./bits.ts";
import { labelLinks } from "./labels.ts";
import { progressBar } from "./job-progress.ts";

/** Shows for example `7/8`, with one shape per node for up to eight nodes. */
function replicaStrip(template: TemplateInfo): Html {
  const { ready, wanted } = replicaCounts(template);
  if (wanted === 0) return html`<span class="dim">–</span>`;
  const shapes = replicaViews(template).slice(0, 8);
  return html`<span class="strip"
    >${ready}/${wanted}${join(
      shapes.map((view) => html`<i class="${view.actual.tone}">${icon(view.actual.shape)}</i>`),
    )}</span
  >`;
}

function sizeCell(template: TemplateInfo): Html {
  const { artifact_disk_bytes: held, artifact_own_bytes: own } = template;
  const bytes = contentBytes(template);
  if (bytes === 0) return html`–`;
  const detail =
    own !== undefined
      ? `${formatSize(own)} own`
      : held === undefined || held === bytes
        ? ""
        : `${formatSize(held)} on disk`;
  return html`${formatSize(bytes)}${detail === "" ? nothing : html`<div class="sub">${detail}</div>`}`;
}

/** Id: `template-row-TEMPLATE`. */
export const templateRow = (template: TemplateInfo, job: JobInfo | undefined, now: number): Html =>
  html`<tr id="template-row-${template.template_id}">
    <td>${statusMark(status(template.status))}</td>
    <th scope="row">
      ${selectBox(template.template_id, templateName(template))}<a
        class="row"
        href="/ui/templates/${template.template_id}"
        title="${templateName(template)}"
        >${templateName(template)}</a
      >
      ${templateName(template) === template.template_id ? nothing : html`<span class="sub">${template.template_id}</span>`}
      ${projectNote(template)} ${labelLinks("templates", template.labels, 3)}
    </th>
    <td>
      ${
        job !== undefined && isActiveJob(job)
          ? progressBar(job)
          : html`<span class="clip" title="${template.image_info}">${template.image_info}</span>`
      }
    </td>
    <td class="num">
      ${replicaStrip(template)}${template.on_demand === true ? html`<div class="sub">${template.image_state ?? "on demand"}</div>` : nothing}
    </td>
    <td class="num">${sizeCell(template)}</td>
    <td class="num">${timeAgo(template.updated_at, now)}</td>
  </tr>`;
