/** A project's newest sandboxes, its limits, and this month's usage. */
import { html } from "hono/html";
import type { QuotaStatus, UsageReport, Project } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { RUN_ACTIONS } from "../actions/run.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";
import { emulationNotice } from "../fragments/accelerators.ts";
import { missingNodes } from "../frame/bits.ts";
import { type SandboxRows, sandboxRows } from "../fragments/sandbox-list.ts";
import type { Html } from "../frame/html.ts";
import { limitsTable, usageTable } from "./usage.ts";
import { policyCard } from "../fragments/project-policy.ts";

export function projectOverviewPage(
  project: Project,
  quota: QuotaStatus,
  usage: UsageReport,
  rows: SandboxRows,
): Html {
  const content = html`<section>
      <h2>Newest sandboxes</h2>
      ${rows.boxes.length === 0 ? html`<p class="dim">The project has no sandboxes.</p>` : sandboxRows(rows)}
      <p><a href="/ui/sandboxes">All sandboxes</a></p>
    </section>
    <section>
      <h2>Limits</h2>
      ${limitsTable(quota)}
    </section>
    ${policyCard(project)}
    <section>
      <h2>This month</h2>
      ${missingNodes(usage.unanswered)}
      ${usage.items.length === 0 ? html`<p class="dim">Nothing was consumed.</p>` : usageTable(usage)}
    </section>`;
  return html`<div class="head">
      <div><h1>Project ${project.name}</h1></div>
      <div class="acts">
        ${actionLink(RUN_ACTIONS.create, undefined, rows.visitor)}${actionLink(JOB_ACTIONS.create, undefined, rows.visitor, { look: "" })}
      </div>
    </div>
    ${emulationNotice(rows.visitor.services.nodes.list())}
    <div id="project">${content}</div>`;
}
