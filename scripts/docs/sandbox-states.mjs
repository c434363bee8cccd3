// Describes a sandbox's states by applying every accepted event to every state that can be reached.
import { code, table } from "./page.mjs";

const at = new Date(0).toISOString();
const sandbox = { sandbox_id: "sb", created_at: at, ports: {}, timings: {} };
const ARRIVALS = [
  { status: "RUNNING" },
  { status: "RUNNING", asleep_since: at },
  { status: "PAUSED" },
  { status: "STOPPED" },
];

const toEvents = (type) =>
  type === "arrive"
    ? ARRIVALS.map((fields) => ({ type, info: { ...sandbox, ...fields } }))
    : [{ type, found: sandbox, end: { reason: "unknown", at }, to: "b" }];

export function sandboxStates({ SANDBOX_STATES, isListed, toSandboxModel, transition }) {
  const first = ["reserved", "arriving"];
  const models = new Map(first.map((kind) => [kind, toSandboxModel(sandbox, { kind })]));
  const edges = new Set(first.map((kind) => `  [*] --> ${kind}`));
  // The loop also visits the entries that it adds.
  for (const model of models.values()) {
    const { kind } = model.state;
    for (const event of SANDBOX_STATES[kind].accepts.flatMap(toEvents)) {
      const next = transition(model, event, 0);
      models.set(`${next.state.kind} ${next.state.from?.kind}`, next);
      if (next.state.kind !== kind) edges.add(`  ${kind} --> ${next.state.kind}: ${event.type}`);
    }
  }
  const rows = Object.entries(SANDBOX_STATES).map(([kind, { meaning }]) => {
    const shown = [...models.values()].filter(
      ({ state }) => state.kind === kind && (isListed(state) || kind === "deleted"),
    );
    const statuses = [...new Set(shown.map(({ info }) => info.status))];
    return [code(kind), statuses.join(", ") || "not listed", meaning];
  });
  return [
    "## sandbox",
    "A sandbox has one of these states on its node. The API shows the `status` that follows from it.",
    table(["state", "`status`", "meaning"], rows),
    ["```mermaid", "stateDiagram-v2", ...edges, "```"].join("\n"),
  ];
}
