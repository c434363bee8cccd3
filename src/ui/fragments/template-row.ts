import { type HealthyNodes, replicaCounts, replicaViews } from "../models/replicas.ts";
import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import { describeStatus, isActiveJob } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon } from "../frame/icons.ts";
import { formatSize } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import { contentBytes, imageText, templateName } from "../models/templates.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { failureNote, fitted, labelNotes, nameCell, notesCell, ownerNote } from "./cells.ts";
import { progressBar } from "./job-progress.ts";

/** Shows for example `7/8`, with one shape per node for up to eight nodes. */
function replicaStrip(template: TemplateInfo, healthy: HealthyNodes): Html {
  const { ready, wanted } = replicaCounts(template, healthy);
  if (wanted === 0) return html`<span class="dim">–</span>`;
  const shapes = replicaViews(template, healthy).slice(0, 8);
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
  return html`${formatSize(bytes)}${detail === "" ? nothing : html` <span class="sub">${detail}</span>`}`;
}

/** Id: `template-row-TEMPLATE`. */
export function templateRow(
  template: TemplateInfo,
  job: JobInfo | undefined,
  healthy: HealthyNodes,
  now: number,
): Html {
  const { template_id: id } = template;
  const name = templateName(template);
  const notes = [
    failureNote(template.status === "FAILED" ? template.last_error : ""),
    ownerNote(template),
    template.shared === true ? "shared" : undefined,
    template.on_demand === true ? (template.image_state ?? "on demand") : undefined,
    ...labelNotes("templates", template.labels),
  ];
  return html`<tr id="template-row-${id}">
    <td>${statusMark(status(describeStatus(template)))}</td>
    ${nameCell({ href: `/ui/templates/${id}`, name, id, selectionId: id })}
    <td>
      ${job !== undefined && isActiveJob(job) ? progressBar(job) : fitted(imageText(template))}
    </td>
    ${notesCell(notes)}
    <td>${replicaStrip(template, healthy)}</td>
    <td>${sizeCell(template)}</td>
    <td>${timeAgo(template.updated_at, now)}</td>
  </tr>`;
}
