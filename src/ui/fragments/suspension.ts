/** Shows a project's suspension, and the nodes that have yet to follow a suspension or a resume. */
import type { SuspensionReport } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { facts, timeAgo } from "../frame/bits.ts";

export function suspensionCard(
  { project: { suspended }, nodes }: SuspensionReport,
  now: number,
): Html {
  const problems = nodes.flatMap(({ node_id, reason, sandboxes }) => [
    ...(reason === undefined ? [] : [`Node ${node_id} has not confirmed: ${reason}`]),
    ...sandboxes.map(
      ({ sandbox_id, problem }) => `Sandbox ${sandbox_id} on ${node_id}: ${problem}`,
    ),
  ]);
  if (suspended === undefined && problems.length === 0) return nothing;
  return html`<section class="card">
    <h2>${suspended === undefined ? "Resumed" : "Suspended"}</h2>
    ${
      suspended === undefined
        ? nothing
        : facts([
            ["Since", timeAgo(suspended.at, now)],
            ["By", suspended.by],
            ["Reason", suspended.reason],
          ])
    }
    ${problems.map((problem) => html`<p class="err">${problem}</p>`)}
  </section>`;
}
