/** The page of one sandbox: its state, a terminal, its log, and links to its files. */
import {
  type SandboxConfig,
  type SandboxInfo,
  type SandboxStats,
  durationText,
  formatHttpRule,
  formatLimits,
  formatNetworkRules,
  formatNoWayOut,
  isMainRunning,
  qualifiedName,
  restartText,
  toSecretVariable,
  shellWord,
} from "../../domain/index.ts";
import { formatDuration, formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { commandBox, copyable, facts, timeAgo } from "../frame/bits.ts";
import { checkpointText } from "../fragments/copies.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import { listGuestFacts } from "../fragments/guest-facts.ts";
import { timeLeft } from "../fragments/sandbox-row.ts";
import { sandboxLog, sandboxTerminal } from "./sandbox-terminal.ts";
import { commandLines } from "../models/command-lines.ts";
import {
  cpuText,
  deletionText,
  endVerb,
  hasEnded,
  memoryText,
  portCommand,
  portLinks,
  sandboxPath,
  type Visit,
} from "../models/sandboxes.ts";
import { type SandboxHead, sandboxHead } from "./sandbox-head.ts";
import type { Names } from "../models/names.ts";
import { sandboxLabels } from "../fragments/labels.ts";
import { readCompose } from "../models/labels.ts";
import { secretPath } from "../actions/secrets.ts";

export interface SandboxModel extends SandboxHead {
  /** Absent if the visitor may not read it, or its node does not respond. */
  readonly config: SandboxConfig | undefined;
  readonly use: SandboxStats | undefined;
  readonly names: Names;
  readonly visit: Visit;
  readonly now: number;
}

const panel = (name: string, content: Html): Html =>
  html`<div class="panel" id="${name}">${content}</div>`;

function secretLines({ egress, project }: SandboxInfo): Html | undefined {
  const lines = (egress?.secrets ?? []).map((use) => {
    const variable = toSecretVariable(use);
    return html`<div>
      <a href="${secretPath({ project, name: use.name })}">${use.name}</a
      >${variable === use.name ? "" : ` in $${variable}`}
    </div>`;
  });
  return lines.length === 0 ? undefined : join(lines);
}

/** Numbered, because the log of requests names a rule by its position. */
const ruleLines = ({ egress }: SandboxInfo): Html | undefined =>
  egress?.rules?.length
    ? html`<ol>
        ${join(egress.rules.map((rule) => html`<li>${formatHttpRule(rule)}</li>`))}
      </ol>`
    : undefined;

const portList = (box: SandboxInfo, visit: Visit): Html =>
  join(
    portLinks(box, visit).map(
      ({ port, text, href }) =>
        html`<span class="port">
          ${port}
          ${href === undefined ? html`<span>${text}</span>` : html`<a href="${href}" rel="noreferrer">${text}</a>`}
        </span>`,
    ),
  );

function commandText({ box, config }: SandboxModel): Html | string | undefined {
  const words = config?.main?.command.map(shellWord).join(" ");
  const state = box.main?.pending === true ? "not started yet" : undefined;
  return words === undefined ? state : html`<code>${words}</code>${state && `, ${state}`}`;
}

const sandboxFacts = (model: SandboxModel): Html => {
  const { box, names, visit, now } = model;
  const compose = readCompose(box);
  const startMs = box.timings["total_ms"] ?? box.timings["running_ms"];
  // A running sandbox shows its memory among its measurements.
  const memoryMib = box.status === "RUNNING" ? undefined : box.memory_mib;
  return html`<div class="card" id="sandbox-facts">
    <h2>Facts</h2>
    ${facts([
      [
        "Template",
        html`<a href="/ui/templates/${box.template_id}">${names.template(box.template_id)}</a>`,
      ],
      [
        "Snapshot",
        box.snapshot_id &&
          html`<a href="/ui/snapshots/${box.snapshot_id}">${names.template(box.snapshot_id)}</a>`,
      ],
      [
        "Fork of",
        box.forked_from &&
          html`<a href="${sandboxPath(box.forked_from)}">${names.sandbox(box.forked_from)}</a>`,
      ],
      ["Command", commandText(model)],
      ["Project", box.project && html`<a href="/ui/projects/${box.project}">${box.project}</a>`],
      ["Compose project", compose && html`<a href="${compose.href}">${compose.project}</a>`],
      ["Service", compose?.service],
      ["Node", html`<a href="/ui/nodes/${box.node_id}">${box.node_id}</a>`],
      ["Moved from", box.moved_from],
      ["Durable", box.durable === true ? html`yes; ${checkpointText(box, now)}` : undefined],
      [
        "Checkpoints",
        box.checkpoint_every_s ? `every ${durationText(box.checkpoint_every_s)}` : undefined,
      ],
      [
        "Recovered",
        box.recovered &&
          html`from its copy of
          ${timeAgo(box.recovered.checkpoint_at, now)}${box.recovered.may_lack_work ? "; later work is missing" : ""}`,
      ],
      ["Outdated copy of", box.stale_copy_of],
      ["Ports", Object.keys(box.ports).length === 0 ? undefined : portList(box, visit)],
      ["Processors", box.cpu_count?.toString()],
      ["Memory", memoryMib === undefined ? undefined : formatSize(memoryMib * 1_048_576)],
      ["Architecture", box.architecture],
      [
        box.mounts === undefined ? "Volumes" : "Shared volumes",
        (box.mounts ?? box.volumes)
          ?.map(
            ({ name, path, read_only }) =>
              `${qualifiedName(box.project, name)} at ${path}${read_only === true ? ", read-only" : ""}`,
          )
          .join("; "),
      ],

      [
        "Sleeps",
        box.sleep_after_s ? `after ${durationText(box.sleep_after_s)} without use` : undefined,
      ],
      ["Fell asleep", box.asleep_since && timeAgo(box.asleep_since, now)],
      ["Could not start", box.main?.error?.detail],
      ["Health", isMainRunning(box) ? box.main?.health : undefined],
      ["Restarts", restartText(box)],
      ["Paused because", box.pause_reason],
      ["Could not run again", box.restart_error],
      ["Limits", formatLimits(box.limits)],
      ["Requested limits", box.requested_limits && (formatLimits(box.requested_limits) || "none")],
      ...listGuestFacts(model.config, box.project),
      ["Network rules", formatNetworkRules(box.network)],
      ["Project's rules", formatNetworkRules(box.project_policy?.network ?? {})],
      ["Outgoing traffic", formatNoWayOut(box.suspended_network)],
      [
        "Inherited rules",
        box.inherited_network?.map((rules) => formatNetworkRules(rules)).join("; "),
      ],
      ["Secrets", secretLines(box)],
      ["HTTP rules", ruleLines(box)],
      ["Proxy", box.egress?.proxy?.url],
      [
        "Requests",
        box.egress &&
          html`<a href="${sandboxPath(box.sandbox_id, "/requests")}">Show the latest requests</a>`,
      ],
      ["Id", copyable(box.sandbox_id)],
      ["Started", timeAgo(box.created_at, now)],
      ["Started by", box.started_by],
      ["Start took", startMs === undefined ? undefined : formatDuration(startMs)],
      [
        "Timeout",
        hasEnded(box) || box.unreachable
          ? undefined
          : endVerb(box) === ""
            ? "none"
            : timeLeft(box, now),
      ],
      ["Is deleted", deletionText(box)],
      ["Ended", box.end === undefined ? undefined : timeAgo(box.end.at, now)],
      [
        "Snapshots",
        html`<a
          href="/ui/snapshots?${new URLSearchParams({ sandbox_id: box.sandbox_id }).toString()}"
          >Show its snapshots</a
        >`,
      ],
    ])}
    ${sandboxLabels(box.labels)}
  </div>`;
};

const sandboxUse = (use: SandboxStats | undefined): Html =>
  html`<div id="sandbox-use">
    ${
      use === undefined
        ? html`<p class="dim">Not measured yet.</p>`
        : facts([
            ["Load", cpuText(use)],
            ["Memory", memoryText(use)],

            [
              "Disk",
              use.disk_used_bytes === undefined
                ? undefined
                : `${formatSize(use.disk_used_bytes)} of ${formatSize(use.disk_total_bytes ?? 0)}`,
            ],
            [
              "Network",
              use.network_received_bytes === undefined
                ? undefined
                : `${formatSize(use.network_received_bytes)} in, ${formatSize(use.network_sent_bytes ?? 0)} out`,
            ],
          ] as Parameters<typeof facts>[0])
    }
  </div>`;

export const sandboxPage = (model: SandboxModel): Html => {
  const { box } = model;
  // A name means another sandbox in each project, and passes on when its sandbox is deleted.
  const id = box.sandbox_id;
  const request = portCommand(box, model.visit);
  const summary = html`<section class="split">
    ${sandboxFacts(model)}
    <div class="card">
      ${
        box.status === "RUNNING" && box.unreachable !== true
          ? html`<h2>Current use</h2>
              ${sandboxUse(model.use)}`
          : nothing
      }
      <h2>From the command line</h2>
      ${commandBox(commandLines.sandbox(id), "Show")}
      ${request === undefined || hasEnded(box) ? nothing : commandBox(request, "Port")}
      ${box.status === "DELETED" ? nothing : commandBox(commandLines.deleteSandbox(id), "Delete")}
    </div>
  </section>`;
  return join([
    html`<div id="sandbox-head">${sandboxHead(model)}</div>`,
    panel("summary", summary),
    panel("shell", sandboxTerminal(model)),
    panel("output", sandboxLog(model)),
    panel("history", graphsPlaceholder({ sandbox: id })),
  ]);
};
