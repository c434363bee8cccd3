import type { LineageEntry, JobInfo, SwarmView, TemplateInfo } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import type { LeaderView } from "../models/cluster.ts";
import { commandBox, sharedNote } from "../frame/bits.ts";
import { jobProgress } from "../fragments/job-progress.ts";
import { type ShownLog, logView } from "../fragments/log-view.ts";
import { templateUsers, templateWhy } from "../fragments/why.ts";
import type { Visitor } from "../frame/visitor.ts";
import { lineageTree } from "../fragments/lineage-tree.ts";
import { replicaTable } from "../fragments/replica-table.ts";
import { templateTags } from "../fragments/tag-parts.ts";
import { templateSwarm } from "../fragments/swarm-bars.ts";
import { templateFacts, templateHead } from "../fragments/template-head.ts";
import type { Names } from "../models/names.ts";

export interface TemplateModel {
  readonly template: TemplateInfo;
  readonly job: JobInfo | undefined;
  readonly log: ShownLog;
  /** Formatted create request. Blank if there is none yet. */
  readonly request: string;
  /** Undefined if the template has no leader now. */
  readonly leader: LeaderView | undefined;
  readonly names: Names;
  readonly swarms: readonly SwarmView[];
  /** Ancestry of the template. */
  readonly lineage: readonly LineageEntry[];
  /** The node is not in a cluster, so there are no other nodes to report on. */
  readonly isStandalone: boolean;
  /** False if the template is only shared with the visitor's project. */
  readonly isOwn: boolean;
  /** What the template takes on its nodes' disks. */
  readonly disk: string;
  readonly visitor: Visitor;
}

/** Shown at once if there is a problem, otherwise linked. */
function whyBlock({
  template: { template_id: id, status },
  isStandalone,
  visitor,
}: TemplateModel): Html {
  const isOff = status === "PARTIALLY_READY" || status === "FAILED";
  if (status === "READY" && isStandalone) return nothing;
  if (isOff) return templateWhy(id, visitor);
  return html`<p><a href="/ui/templates/${id}/why">Why is it not ready on a node?</a></p>`;
}

export const templatePage = (model: TemplateModel): Html => {
  const { template, job, log, request, leader, swarms, lineage, visitor } = model;
  const { now } = visitor;
  return html`${templateHead(template, job, visitor)}${model.isOwn ? nothing : sharedNote("template")}
    ${job === undefined ? nothing : jobProgress(job, now)} ${templateSwarm(template, job, swarms)}
    <section>
      <h2>Replicas</h2>
      ${replicaTable(template, visitor)}
      ${model.disk === "" ? nothing : html`<p class="sub">Disk space: ${model.disk}</p>`}
      ${whyBlock(model)}
    </section>
    <section>
      <h2>Who uses it</h2>
      ${templateUsers(template.template_id, model.visitor)}
    </section>
    <section>
      <h2>Tags</h2>
      ${templateTags(template, visitor)}
    </section>
    ${lineageTree(template.template_id, lineage, model.names, now)}
    <section class="split">
      <div class="card">
        <h2>Facts</h2>
        ${templateFacts(template, job, leader, visitor)}
      </div>
      <div class="card">
        <h2>From the command line</h2>
        ${commandBox(commandLines.runSandbox(template.template_id), "Run")}
        ${commandBox(commandLines.template(template.template_id), "Show")}
        ${
          request === ""
            ? nothing
            : html`<details id="request">
                <summary>Create request</summary>
                <pre tabindex="0">${request}</pre>
              </details>`
        }
      </div>
    </section>
    ${job === undefined ? nothing : html`<section>${logView(log, job.job_id)}</section>`}`;
};
