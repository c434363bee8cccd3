import {
  describeStatus,
  DEFAULT_ARCHITECTURE,
  type JobInfo,
  type TemplateInfo,
  formatArchitectures,
} from "../../domain/index.ts";
import { DEFAULT_COPIES, durationText, isActiveJob, isShared } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { count, formatSize, shortDigest, shortJob } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import type { LeaderView } from "../models/cluster.ts";
import { userLabels } from "../models/labels.ts";
import { contentBytes, sleepText, templateName, templateSentence } from "../models/templates.ts";
import {
  confirmLink,
  copyable,
  facts,
  protectedMark,
  statusMark,
  timeAgo,
  unusualType,
  warningText,
} from "../frame/bits.ts";
import { labelLinks } from "./labels.ts";

/** Title of the page and of its browser tab. */
export const templateTitle = (template: TemplateInfo): string =>
  `${status(describeStatus(template)).word}: ${templateName(template)}`;

function actions(template: TemplateInfo, job: JobInfo | undefined): Html {
  const base = `/ui/templates/${template.template_id}`;
  const ready = ["READY", "PARTIALLY_READY"].includes(template.status);
  const active = job !== undefined && isActiveJob(job);
  return join([
    ready ? confirmLink(`${base}/run`, "Run sandbox", "primary") : nothing,
    active && job.cancel_requested !== true
      ? confirmLink(`/ui/jobs/${job.job_id}/cancel`, "Cancel job", "danger")
      : nothing,
    active || template.status === "DELETING"
      ? nothing
      : html`<a class="btn" href="${base}/redo">Redo</a>`,
    ready ? confirmLink(`${base}/export`, "Export") : nothing,
    active || template.status === "DELETING"
      ? nothing
      : confirmLink(`${base}/delete`, "Delete", "danger"),
  ]);
}

/** Id: `template-head-TEMPLATE`. */
export function templateHead(template: TemplateInfo, job: JobInfo | undefined, now: number): Html {
  const state = status(describeStatus(template));
  return html`<div
    class="head"
    id="template-head-${template.template_id}"
    data-title="${templateTitle(template)}"
    data-tone="${state.tone}"
  >
    <div>
      <p class="crumb"><a href="/ui/templates">Templates</a></p>
      <h1>${templateName(template)} ${statusMark(state)} ${protectedMark(template)}</h1>
      <p class="lead">${templateSentence(template, job, now)}</p>
      ${warningText(template)}
    </div>
    <div class="acts">${actions(template, job)}</div>
  </div>`;
}

/** A value with a link to the form that changes it. */
const editable = (value: Html | string, href: string, verb: string): Html =>
  html`<span class="edit">${value} ${confirmLink(href, verb, "small")}</span>`;

/** Values that operators set, with links to their forms. */
export function editFacts(
  id: string,
  of: {
    readonly display_name: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly protected: boolean;
  },
): [string, Html | undefined][] {
  const base = `/ui/templates/${id}`;
  const { labels } = of;
  return [
    ["Name", editable(of.display_name || "none", `${base}/rename`, "Rename")],
    [
      "Labels",
      labels &&
        editable(
          Object.keys(userLabels(labels)).length > 0 ? labelLinks("templates", labels) : "none",
          `${base}/labels`,
          "Edit labels",
        ),
    ],
    [
      "Deletion",
      of.protected
        ? editable("protected", `${base}/unprotect`, "Unprotect")
        : editable("not protected", `${base}/protect`, "Protect"),
    ],
  ];
}

/** @param bytes size of the filesystem, with its free space */
export const sizeFacts = (
  content: number,
  bytes: number,
  onDisk: number | undefined,
): [string, string][] =>
  bytes === 0
    ? []
    : [
        ["Size", content === 0 ? "" : `${formatSize(content)} of files`],
        ["Sandbox disk", `${formatSize(bytes)}, with the free space that each sandbox gets`],
        [
          "Image on disk",
          onDisk === undefined
            ? "not on this node"
            : `${formatSize(onDisk)} on this node, shared by templates with the same content`,
        ],
      ];

const leaderText = (leader: LeaderView, now: number): Html =>
  html`<a href="/ui/nodes/${leader.node_id}">${leader.node_id}</a>, epoch ${leader.epoch}, since
    ${timeAgo(leader.since, now)}`;

function sharing(template: TemplateInfo): Html {
  const base = `/ui/templates/${template.template_id}`;
  return isShared(template)
    ? editable("with all projects", `${base}/unshare`, "Stop sharing")
    : editable("no", `${base}/share`, "Share");
}

/** Id: `template-facts-TEMPLATE`. */
export const templateFacts = (
  template: TemplateInfo,
  job: JobInfo | undefined,
  leader: LeaderView | undefined,
  now: number,
): Html =>
  html`<div id="template-facts-${template.template_id}">
    ${facts([
      ["Template", copyable(template.template_id)],
      ...editFacts(template.template_id, template),
      ["Project", template.project],
      ["Shared", sharing(template)],
      [
        "Sandboxes sleep",
        html`<span class="edit"
          >${sleepText(template)}
          <a class="btn small" href="/ui/templates/${template.template_id}/sleep">Change</a></span
        >`,
      ],
      [
        "On demand",
        template.on_demand === true
          ? `${count(template.copies ?? DEFAULT_COPIES, "node holds", "nodes hold")} the whole image`
          : undefined,
      ],
      [
        "Expires",
        template.expire_after_s === undefined
          ? undefined
          : `after ${durationText(template.expire_after_s)} without a sandbox`,
      ],
      ["Architectures", formatArchitectures(template) || DEFAULT_ARCHITECTURE],
      ["Image names", template.image_names?.join(", ") || undefined],
      ["Image", template.image_info === "" ? undefined : copyable(template.image_info)],
      [
        "Root filesystem",
        template.artifact_id === ""
          ? undefined
          : html`<a href="/ui/artifacts/${template.artifact_id}"
              ><code>${template.artifact_id}</code></a
            >`,
      ],
      [
        "Digest",
        template.artifact_digest === ""
          ? undefined
          : copyable(template.artifact_digest, shortDigest(template.artifact_digest)),
      ],
      ...sizeFacts(
        contentBytes(template),
        template.artifact_size_bytes,
        template.artifact_disk_bytes,
      ),
      [
        "Own size of the image",
        template.artifact_own_bytes === undefined
          ? undefined
          : `${formatSize(template.artifact_own_bytes)}, which no other template needs`,
      ],
      [
        "Leader",
        leader === undefined ? "none, because no job is running" : leaderText(leader, now),
      ],
      ["Instance type", unusualType(template.instance_type)],
      ["Version", template.version],
      [
        "Egress proxy",
        template.cube_egress_ca_baked
          ? `its certificate authority (CubeEgress) is trusted by the guests: ${count(template.cube_egress_ca_targets_written, "file")}`
          : undefined,
      ],
      [
        "Last job",
        // The job of a shared template belongs to another project, and old jobs are deleted.
        job === undefined
          ? undefined
          : html`<a href="/ui/jobs/${template.job_id}"
              ><code>${shortJob(template.job_id)}</code></a
            >`,
      ],
      ["Created", timeAgo(template.created_at, now)],
      ["Changed", timeAgo(template.updated_at, now)],
    ])}
  </div>`;
