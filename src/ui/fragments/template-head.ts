import { type Action, actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { BUNDLE_ACTIONS } from "../actions/bundles.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";
import { TEMPLATE_ACTIONS } from "../actions/templates.ts";
import { listHealthy, templateSentence } from "../models/replicas.ts";
import {
  describeStatus,
  DEFAULT_ARCHITECTURE,
  type JobInfo,
  type TemplateInfo,
  formatArchitectures,
} from "../../domain/index.ts";
import { DEFAULT_COPIES, durationText, isShared } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { count, formatSize, shortDigest, shortJob } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import type { LeaderView } from "../models/cluster.ts";
import { userLabels } from "../models/labels.ts";
import { contentBytes, sleepText, templateName } from "../models/templates.ts";
import {
  pageHead,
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

const { run, rename, labels, protect, unprotect, share, unshare, sleep, remove } = TEMPLATE_ACTIONS;

export function templateHead(
  template: TemplateInfo,
  job: JobInfo | undefined,
  visitor: Visitor,
): Html {
  const healthy = listHealthy(visitor.services.nodes.list());
  const links = [run, JOB_ACTIONS.retry, JOB_ACTIONS.redo, BUNDLE_ACTIONS.download, remove];
  return join([
    pageHead({
      title: html`${templateName(template)} ${statusMark(status(describeStatus(template)))}
      ${protectedMark(template)}`,
      lead: templateSentence(template, job, healthy, visitor.now),
      crumb: { href: "/ui/templates", text: "Templates" },
      actions: join([
        ...links.map((action) => actionLink(action, template, visitor)),
        job === undefined ? nothing : actionLink(JOB_ACTIONS.cancel, job, visitor),
      ]),
    }),
    warningText(template),
  ]);
}

/** A value with a link to the form that changes it. */
const editable = (
  value: Html | string,
  action: Action<TemplateInfo>,
  template: TemplateInfo,
  visitor: Visitor,
): Html =>
  html`<span class="edit"
    >${value} ${actionLink(action, template, visitor, { look: "small" })}</span
  >`;

/** Values of a template or snapshot that operators set, with links to their forms. */
export function editFacts(template: TemplateInfo, visitor: Visitor): [string, Html | undefined][] {
  const hasLabels = Object.keys(userLabels(template.labels)).length > 0;
  const shownLabels = hasLabels ? labelLinks("templates", template.labels) : "none";
  return [
    ["Name", editable(template.display_name || "none", rename, template, visitor)],
    [
      "Labels",
      template.kind === "template" ? editable(shownLabels, labels, template, visitor) : undefined,
    ],
    [
      "Deletion",
      template.protected
        ? editable("protected", unprotect, template, visitor)
        : editable("not protected", protect, template, visitor),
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

/** Id: `template-facts-TEMPLATE`. */
export const templateFacts = (
  template: TemplateInfo,
  job: JobInfo | undefined,
  leader: LeaderView | undefined,
  visitor: Visitor,
): Html =>
  html`<div id="template-facts-${template.template_id}">
    ${facts([
      ["Template", copyable(template.template_id)],
      ...editFacts(template, visitor),
      ["Project", template.project],
      [
        "Shared",
        isShared(template)
          ? editable("with all projects", unshare, template, visitor)
          : editable("no", share, template, visitor),
      ],
      ["Sandboxes sleep", editable(sleepText(template), sleep, template, visitor)],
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
        leader === undefined ? "none, because no job is running" : leaderText(leader, visitor.now),
      ],
      ["Instance type", unusualType(template.instance_type)],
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
      ["Created", timeAgo(template.created_at, visitor.now)],
      ["Changed", timeAgo(template.updated_at, visitor.now)],
    ])}
  </div>`;
