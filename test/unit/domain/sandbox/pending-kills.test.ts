import { expect, it } from "vitest";
import {
  addPendingKill,
  listPendingKills,
  sandboxSchema,
  toSandboxModel,
  transition,
  type SandboxEvent,
  type SandboxInfo,
} from "../../../../src/domain/index.ts";

const at = new Date(0).toISOString();
const asleep = sandboxSchema.parse({
  sandbox_id: "sb",
  template_id: "tpl",
  node_id: "a",
  project: "acme",
  status: "RUNNING",
  ports: {},
  labels: {},
  timings: {},
  created_at: at,
  asleep_since: at,
});
const waiting = { ...asleep, ...addPendingKill(asleep, 12) };
const pause = { type: "pause" } as const;
const run = (pid: number): SandboxEvent => ({
  type: "run",
  found: { sandboxId: "sb", templateId: "tpl", pid, ports: {}, timings: {} },
});
const apply = (info: SandboxInfo, events: readonly SandboxEvent[]) =>
  events.reduce((model, event) => transition(model, event, 5_000), toSandboxModel(info)).info;

it("a kill waits for as long as the guest keeps its memory", () => {
  const failedMove = [{ type: "leave" }, { type: "cancel" }] as const;
  const events = [pause, ...failedMove, run(7), run(7), pause, run(8)];
  expect(listPendingKills(apply(waiting, events))).toEqual([12]);
});

const wanted = { state: "command", cause: "resume", resumes: true } as const;

it.each<[string, SandboxEvent[]]>([
  ["a stop", [{ type: "exit", end: { reason: "exited", at } }]],
  ["a resume that boots", [pause, { type: "update", fields: { wanted } }, run(7)]],
  ["a pause without memory", [run(7), { type: "pause", mode: "filesystem" }]],
  ["a rollback", [run(7), run(8)]],
])("%s drops a waiting kill", (_name, events) => {
  expect(apply(waiting, events)).not.toHaveProperty("pending_kills");
});

it("a kill is void after an earlier release has run and saved the sandbox", () => {
  const savedAgain = { ...waiting, asleep_since: new Date(1_000).toISOString() };
  expect(apply(savedAgain, [run(7)])).not.toHaveProperty("pending_kills");
});
