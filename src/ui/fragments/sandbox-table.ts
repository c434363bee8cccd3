import type { SandboxInfo } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sandboxStatus } from "../frame/status.ts";
import { listedStatus } from "../models/sandboxes.ts";
import { timingsText } from "../models/templates.ts";
import { commandBox, confirmLink, emptyState, statusMark, timeAgo } from "./bits.ts";
import { commandLines } from "../models/command-lines.ts";

const HEAD = html`<thead>
  <tr>
    <th scope="col">Status</th>
    <th scope="col">Sandbox</th>
    <th scope="col">Template</th>
    <th scope="col">Ports</th>
    <th scope="col">Start</th>
    <th scope="col" class="num">Age</th>
    <th scope="col"><span class="vh">Actions</span></th>
  </tr>
</thead>`;

function ports(box: SandboxInfo): Html {
  const entries = Object.entries(box.ports);
  if (entries.length === 0) return html`<span class="dim">–</span>`;
  return join(
    entries.map(([guest, { host, port }]) => {
      const address = `${host}:${port}`;
      return html`<div>
        ${guest} → <a href="http://${address}" rel="noreferrer">${address}</a>
      </div>`;
    }),
  );
}

const row = (box: SandboxInfo, name: string, now: number): Html =>
  html`<tr id="sandbox-${box.sandbox_id}">
    <td>
      ${statusMark(sandboxStatus(listedStatus(box)))}
      ${box.note === undefined ? nothing : html`<div class="sub">${box.note}</div>`}
      ${box.warning === undefined ? nothing : html`<div class="sub">Warning: ${box.warning}</div>`}
    </td>
    <th scope="row">
      <a class="row" href="/ui/sandboxes/${box.sandbox_id}"><code>${box.sandbox_id}</code></a>
    </th>
    <td><a class="row" href="/ui/templates/${box.template_id}">${name || box.template_id}</a></td>
    <td>${ports(box)}</td>
    <td class="sub">${timingsText(box.timings)}</td>
    <td class="num">${timeAgo(box.created_at, now)}</td>
    <td class="num">
      ${
        listedStatus(box) === "RUNNING"
          ? confirmLink(`/ui/sandboxes/${box.sandbox_id}/snapshot`, "Snapshot", "small")
          : nothing
      }
      <a
        class="btn small"
        href="/ui/snapshots?${new URLSearchParams({ sandbox_id: box.sandbox_id }).toString()}"
        >Its snapshots</a
      >
      ${box.unreachable === true ? nothing : confirmLink(`/ui/sandboxes/${box.sandbox_id}/stop`, "Stop", "small")}
    </td>
  </tr>`;

/** Id: `sandboxes`. A page has only one such table. */
export const sandboxTable = (
  boxes: readonly SandboxInfo[],
  getName: (templateId: string) => string,
  now: number,
): Html =>
  boxes.length === 0
    ? html`<div id="sandboxes">
        ${emptyState(
          "No sandboxes on this node",
          "Open a ready template and start a sandbox from it.",
          commandBox(commandLines.runSandbox("TEMPLATE"), "Or"),
        )}
      </div>`
    : html`<div id="sandboxes" class="tbl">
        <table class="rows">
          <caption class="vh">
            Sandboxes on this node
          </caption>
          ${HEAD}
          <tbody>
            ${join(boxes.map((box) => row(box, getName(box.template_id), now)))}
          </tbody>
        </table>
      </div>`;
