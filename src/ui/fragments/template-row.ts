import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import { isActiveJob } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon } from "../frame/icons.ts";
import { formatSize } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import { replicaCounts, replicaViews, templateName } from "../models/templates.ts";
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

function diskSize(template: TemplateInfo): Html {
  const { artifact_disk_bytes: held, artifact_data_bytes = 0, artifact_own_bytes: own } = template;
  if (own !== undefined)
    return html`<div class="sub">
      ${formatSize(artifact_data_bytes)} of files<br />${formatSize(own)} own
    </div>`;
  return held === undefined ? nothing : html`<div class="sub">${formatSize(held)} on disk</div>`;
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
      ${projectNote(template)}
      ${Object.keys(template.labels).length === 0 ? nothing : labelLinks(template.labels, 3)}
    </th>
    <td>
      ${
        job !== undefined && isActiveJob(job)
          ? progressBar(job)
          : html`<span class="clip" title="${template.image_info}">${template.image_info}</span>`
      }
    </td>
    <td class="num">
      ${replicaStrip(template)}${template.on_demand === true ? html`<div class="sub">on demand</div>` : nothing}
    </td>
    <td class="num">
      ${template.artifact_size_bytes > 0 ? formatSize(template.artifact_size_bytes) : "–"}
      ${diskSize(template)}
    </td>
    <td class="num">${timeAgo(template.updated_at, now)}</td>
  </tr>`;
