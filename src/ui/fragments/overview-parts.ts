import type { Attention, JobInfo, Overview, TemplateInfo } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon } from "../frame/icons.ts";
import { sentence } from "../models/templates.ts";
import { count } from "../frame/format.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox, emptyState, prose, tile, timeAgo } from "../frame/bits.ts";
import type { JobNameLookup } from "./job-row.ts";
import { andMore } from "./lists.ts";
import { jobTable, templateTable } from "./tables.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";
import { sentenceCase } from "../frame/status.ts";

/** For example `3 ready · 1 running`. States without entries are left out. */
const countsText = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(counts)
    .filter(([, number]) => number > 0)
    .map(([state, number]) => `${number} ${sentenceCase(state).toLowerCase()}`)
    .join(" · ");

const sum = (counts: Readonly<Record<string, number>>): number =>
  Object.values(counts).reduce((total, number) => total + number, 0);

/** For example `3 succeeded · 1 failed`. */
function endedText({ READY = 0, FAILED = 0 }: Overview["jobs"]): string {
  if (READY + FAILED === 0) return "none has ended yet";
  return FAILED === 0 ? `${READY} succeeded` : `${READY} succeeded · ${FAILED} failed`;
}

function failedText({ templates, jobs }: Overview): string {
  if (!templates["FAILED"] && !jobs["FAILED"]) return "no template or job has failed";
  const failed = [count(templates["FAILED"] ?? 0, "template"), count(jobs["FAILED"] ?? 0, "job")];
  return `${failed.join(" and ")} failed`;
}

/** Four numbers of the overview, each with a link to its list. */
export function tiles(overview: Overview): Html {
  const { attention, templates } = overview;
  const problems =
    attention.length === 0 ? "0" : html`<span class="bad">${attention.length}</span>`;
  return html`<div class="tiles" id="tiles">
    ${join([
      tile("/ui/sandboxes", "Sandboxes", String(overview.sandboxes), "on all nodes"),
      tile("#attention", "Problems", problems, failedText(overview)),
      tile(
        "/ui/templates",
        "Templates",
        String(sum(templates)),
        countsText(templates) || "none yet",
      ),
      tile(
        "/ui/jobs",
        "Running jobs",
        String(overview.active_jobs.length),
        endedText(overview.jobs),
      ),
    ])}
  </div>`;
}

const HREFS = {
  template: "/ui/templates/",
  snapshot: "/ui/snapshots/",
  job: "/ui/jobs/",
  node: "/ui/nodes/",
} as const;

const attentionHref = ({ kind, subject }: Attention): string =>
  kind === "cluster" || kind === "compat" ? `/ui/${kind}` : `${HREFS[kind]}${subject}`;

const problem = (entry: Attention, now: number, mark: "failed" | "ready"): Html =>
  html`<li>
    ${icon(mark)}
    <div>
      <a href="${attentionHref(entry)}">${entry.name ?? entry.subject}</a>
      <span class="sub"
        >${entry.kind}${entry.name === undefined ? nothing : html` ${entry.subject}`}${
          entry.since === "" ? nothing : html` · ${timeAgo(entry.since, now)}`
        }</span
      >
      <p>${prose(entry.why)}</p>
      <p class="sub">${prose(sentence(entry.next))}</p>
    </div>
  </li>`;

/** Failures that a later build has settled. Collapsed, because they need no action. */
function settledList({ settled = [] }: Overview, now: number): Html {
  if (settled.length === 0) return nothing;
  return html`<details id="settled">
    <summary>${count(settled.length, "earlier failure")}, settled by later builds</summary>
    <ul>
      ${join(settled.slice(0, MAX_SETTLED).map((entry) => problem(entry, now, "ready")))}
    </ul>
    ${
      settled.length > MAX_SETTLED
        ? html`<p class="sub">
            <a href="/ui/templates?status=FAILED">Show all failed templates</a>
          </p>`
        : nothing
    }
  </details>`;
}

const MAX_SETTLED = 20;
/** Problems of the cluster and its nodes come first. Only failed builds can be many. */
const MAX_PROBLEMS = 10;
const MAX_JOBS = 8;

const passingList = ({ passing = [] }: Overview, now: number): Html =>
  passing.length === 0
    ? nothing
    : html`<details id="passing">
        <summary>Being repaired automatically: ${passing.length}</summary>
        <ul>
          ${join(passing.slice(0, MAX_SETTLED).map((entry) => problem(entry, now, "ready")))}
        </ul>
      </details>`;

/** Problems that need an operator, with time, reason and next step. */
export const problemSection = (entries: readonly Attention[], now: number, more = nothing): Html =>
  entries.length === 0
    ? nothing
    : html`<section id="attention" class="attention" aria-labelledby="attention-title">
        <h2 id="attention-title">Needs you</h2>
        <ul>
          ${join(entries.map((entry) => problem(entry, now, "failed")))}
        </ul>
        ${more}
      </section>`;

export function attentionList(overview: Overview, now: number): Html {
  const { attention } = overview;
  const settled = join([passingList(overview, now), settledList(overview, now)]);
  if (attention.length === 0) {
    return html`<div id="attention" class="calm">
      <p>${icon("ready")} Nothing needs your attention.</p>
      ${settled}
    </div>`;
  }
  const more = andMore(attention.length, MAX_PROBLEMS, "/ui/templates?status=FAILED");
  return problemSection(attention.slice(0, MAX_PROBLEMS), now, join([more, settled]));
}

export const activeJobs = (jobs: readonly JobInfo[], getName: JobNameLookup, now: number): Html =>
  html`<section id="active-jobs">
    <h2>Running jobs</h2>
    ${
      jobs.length === 0
        ? html`<p class="dim">No jobs are running. <a href="/ui/jobs">See ended jobs</a></p>`
        : jobTable(jobs.slice(0, MAX_JOBS), getName, now)
    }
    ${andMore(jobs.length, MAX_JOBS, "/ui/jobs")}
  </section>`;

export function recentTemplates(templates: readonly TemplateInfo[], visitor: Visitor): Html {
  return html`<section id="recent-templates">
    <h2>Newest templates</h2>
    ${templates.length === 0 ? noTemplates(visitor) : templateTable(templates, visitor)}
  </section>`;
}

/** Explains templates, and the two ways to create the first one. */
export const noTemplates = (visitor: Visitor): Html =>
  emptyState(
    "No templates yet",
    "A template is an OCI image that was turned into a root filesystem, booted once and snapshotted.",
    html`<p>${actionLink(JOB_ACTIONS.create, undefined, visitor)}</p>
      ${commandBox(commandLines.create(), "Or")}`,
  );
