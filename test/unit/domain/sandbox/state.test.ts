import * as fc from "fast-check";
import { expect, it } from "vitest";
import {
  SANDBOX_STATES,
  isListed,
  sandboxSchema,
  toSandboxModel,
  toStoredInfo,
  transition,
  type SandboxEvent,
  type SandboxModel,
} from "../../../../src/domain/index.ts";

const at = (seconds: number) => new Date(seconds * 1_000).toISOString();
const info = sandboxSchema.parse({
  sandbox_id: "sb",
  template_id: "tpl",
  node_id: "a",
  project: "acme",
  status: "RUNNING",
  ports: {},
  labels: {},
  timings: {},
  created_at: at(0),
  timeout_s: 60,
});
const end = { reason: "exited", at: at(5) } as const;
const found = { sandboxId: "sb", templateId: "tpl", pid: 7, ports: {}, timings: {} };
type Type = SandboxEvent["type"];

const EVENTS: { [T in Type]: SandboxEvent & { type: T } } = {
  start: { type: "start" },
  restart: { type: "restart" },
  fall_asleep: { type: "fall_asleep" },
  sleep: { type: "sleep" },
  leave: { type: "leave" },
  cancel: { type: "cancel" },
  run: { type: "run", found },
  pause: { type: "pause", mode: "filesystem" },
  exit: { type: "exit", end },
  arrive: { type: "arrive", info },
  depart: { type: "depart", to: "b" },
  delete: { type: "delete", end: { reason: "killed", at: at(9) } },
  update: { type: "update", fields: { status: "PAUSED", pid: 99, asleep_since: at(1) } },
};

/** Starts a sandbox, which runs from second 1 on, and applies one more event each second. */
const after = (...types: Type[]): SandboxModel =>
  (["start", "run", ...types] as const).reduce(
    (model, type, second) => transition(model, EVENTS[type], second * 1_000),
    toSandboxModel(info, { kind: "reserved" }),
  );

it("after any events, the API's fields agree with each other and with the stored row", async () => {
  const events = fc.array(fc.constantFrom(...Object.values(EVENTS)), { size: "large" });
  const check = (kind: "reserved" | "arriving", all: SandboxEvent[]) => {
    let model = toSandboxModel(info, { kind });
    for (const event of all) {
      const apply = () => transition(model, event, 1_000, { max_lifetime_s: 30, max_paused_s: 9 });
      if (!SANDBOX_STATES[model.state.kind].accepts.includes(event.type)) {
        expect(apply).toThrow(`does not allow "${event.type}"`);
        continue;
      }
      model = apply();
      if (model.info.status === "DELETED") return;
      const { status, pid, asleep_since, paused_at, paused_until, end_at } = model.info;
      expect(sandboxSchema.parse(JSON.parse(JSON.stringify(model.info)))).toStrictEqual(model.info);
      expect([!!paused_at, !!paused_until]).toEqual(Array(2).fill(status === "PAUSED"));
      expect(model.info.end !== undefined).toBe(status === "STOPPED");
      if (status === "PAUSED") expect([pid, end_at]).toEqual([undefined, undefined]);
      if (asleep_since !== undefined) expect([status, pid]).toEqual(["RUNNING", undefined]);
      if (isListed(model.state) && !("from" in model.state)) {
        expect(toSandboxModel(toStoredInfo(model))).toEqual(model);
      }
    }
  };
  await fc.assert(fc.property(fc.constantFrom("reserved", "arriving"), events, check), {
    numRuns: 300,
  });
});

it.each(["delete", "depart"] as const)("nothing follows %s", (last) => {
  for (const { type } of Object.values(EVENTS)) expect(() => after(last, type)).toThrow("DELETED");
});

it("a leaving sandbox neither runs nor ends before its move is decided", () => {
  for (const type of ["run", "pause", "exit", "delete"] as const) {
    expect(() => after("leave", type)).toThrow("does not allow");
  }
  expect(after("pause", "leave", "cancel")).toEqual(after("pause"));
});

it("a timeout runs on during sleep, and begins anew after a pause or a stop", () => {
  expect(after("fall_asleep", "sleep", "run").info.end_at).toBe(at(61));
  expect(after("pause", "run").info.end_at).toBe(at(63));
  expect(after("exit", "restart", "run").info.end_at).toBe(at(64));
});

it("a restart is stored as STOPPED, and sleep is stored before it is shown", () => {
  const [restarting, falling] = [after("exit", "restart"), after("fall_asleep")];
  expect([restarting.info.status, toStoredInfo(restarting).status]).toEqual([
    "STARTING",
    "STOPPED",
  ]);
  expect([falling.info.asleep_since, toStoredInfo(falling).asleep_since]).toEqual([
    undefined,
    at(2),
  ]);
});

it("a deleted sandbox keeps the reason for which it has stopped", () => {
  expect(after("exit", "delete").info.end?.reason).toBe("exited");
  expect(after("delete").info.end?.reason).toBe("killed");
});
