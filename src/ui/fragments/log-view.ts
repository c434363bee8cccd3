import type { JobLogLine, JobLogPage } from "../../domain/index.ts";
import { html, join, type Html } from "../frame/html.ts";
import { clockTime, parseTime } from "../frame/format.ts";

/** Id of a line: `log-SEQUENCE`. A page shows only one job's log. */
const logLines = (lines: readonly JobLogLine[]): Html =>
  join(
    lines.map((line) => {
      const at = clockTime(parseTime(line.at) ?? 0);
      const level = line.level === "info" ? "" : `${line.level} `;
      const text = html`<span class="m">${level}${line.message}</span>`;
      return html`<li id="log-${line.sequence}" class="${line.level}"><i>${at}</i>${text}</li>`;
    }),
  );

/** Nodes that may have more lines but did not respond. */
const missing = ({ unanswered }: JobLogPage): Html =>
  join(
    unanswered.map(
      ({ node_id, reason }) =>
        html`<p class="err">
          No response from ${node_id}: ${reason}. Its lines are missing here.
        </p>`,
    ),
  );

export interface ShownLog extends JobLogPage {
  /** The log has lines before these. */
  readonly hasOlder?: boolean;
}

/** Id: `log`. The text comes from registries and guests, and is never interpreted as markup. */
export const logView = (log: ShownLog, jobId: string): Html =>
  html`<div class="log-head">
      <h2 id="log-title">Log</h2>
      <label class="follow" hidden><input type="checkbox" id="follow" checked /> Follow</label>
    </div>
    ${missing(log)}
    ${log.hasOlder === true && html`<p id="older">These are the last ${log.items.length} lines. <a href="/ui/jobs/${jobId}?log=all">Show older lines</a></p>`}
    <div class="log" role="log" aria-live="off" tabindex="0" aria-labelledby="log-title">
      <ol id="log">
        ${logLines(log.items)}
      </ol>
    </div>`;
