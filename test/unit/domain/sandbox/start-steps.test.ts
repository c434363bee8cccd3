import { describe, expect, it } from "vitest";
import {
  AppError,
  nextStep,
  toFailureFields,
  toWantedAfterExit,
  toWantedAfterStop,
  toWantedOfCreation,
  type ErrorCode,
  type Observed,
  type SandboxInfo,
  type StartStep,
  type Wanted,
} from "../../../../src/domain/index.ts";

const LATER = "2026-01-01T00:01:00.000Z";
const NOW = Date.parse(LATER);
const COMMAND: Wanted = { state: "command", cause: "request" };
const joins = { networks: [{ name: "back" }] };
const row = (fields: Partial<SandboxInfo>) => ({ status: "RUNNING", ...fields }) as SandboxInfo;

/** Follows the steps, each of which succeeds. */
function listSteps(given: Partial<Wanted>, found: Partial<Observed>): string {
  let wanted = { ...COMMAND, ...given };
  let { guest = "running" } = found;
  const done = new Set<StartStep>();
  for (;;) {
    const step = nextStep(wanted, { main: "pending", ...found, guest, done });
    if (step === "wait" || step === "finish") return [...done, step].join(" ");
    expect(done).not.toContain(step);
    done.add(step);
    if (step === "join") wanted = { ...wanted, joins: undefined };
    if (step === "stop") guest = "stopped";
    if (step === "boot" || step === "resume") guest = "running";
  }
}

it.each<[string, Partial<Wanted>, Partial<Observed>, string]>([
  ["a stopped container", {}, { guest: "stopped" }, "take_disks boot connect mount launch finish"],
  ["a created container", {}, {}, "take_disks connect mount launch finish"],
  [
    "a guest that lacks a disk",
    {},
    { lacksDisk: true },
    "take_disks stop boot connect mount launch finish",
  ],
  [
    "a template's own command",
    {},
    { guest: "stopped", main: "none" },
    "take_disks boot mount finish",
  ],
  ["a lease", { state: "idle", cause: "lease" }, { guest: "stopped" }, "take_disks boot finish"],
  [
    "a creation with networks",
    { state: "idle", cause: "creation", joins },
    {},
    "join mount finish",
  ],
  [
    "a creation whose guest has ended",
    { cause: "creation", joins },
    { guest: "stopped" },
    "join finish",
  ],
  [
    "a booting resume",
    { cause: "resume", resumes: true },
    { guest: "paused", main: "started" },
    "resume connect mount launch finish",
  ],
  [
    "a command that the guest runs",
    {},
    { main: "started", hasCommand: true },
    "connect mount finish",
  ],
  ["a command that only the row has", {}, { main: "started" }, "connect mount launch finish"],
  [
    "a rollback to a running command",
    { state: "idle", cause: "rollback" },
    { hasCommand: true },
    "connect adopt finish",
  ],
  ["a rollback of a pending command", { state: "idle", cause: "rollback" }, {}, "connect finish"],
  ["a paused start", {}, { guest: "paused" }, "wait"],
  ["a stop under way", { state: "stopped" }, { guest: "stopping" }, "wait"],
  ["an interrupted stop", { state: "stopped" }, {}, "stop finish"],
])("%s takes its steps in order", (_name, wanted, observed, steps) => {
  expect(listSteps(wanted, observed)).toBe(steps);
});

it("does not boot a guest again that has ended right after its boot", () => {
  const done = new Set(["take_disks", "boot"] as const);
  expect(nextStep(COMMAND, { guest: "stopped", main: "pending", done })).toBe("finish");
});

it("stores no wanted state for a creation that ends with its boot", () => {
  const request = { template_id: "web", main: { command: ["true"] } };
  expect(toWantedOfCreation(request, undefined)).toBeUndefined();
  const wanted = toWantedOfCreation({ ...request, ...joins }, { actor: "a", role: "use" });
  expect(wanted?.joins).toEqual({ ...joins, role: "use" });
});

it("outlasts a guest only while the command is pending, and never a stop", () => {
  const pending = row({ wanted: COMMAND, main: { pending: true } });
  expect(toWantedAfterExit(pending)).toBe(COMMAND);
  expect(toWantedAfterExit({ ...pending, main: { started_at: LATER } })).toBeUndefined();
  expect(toWantedAfterExit({ ...pending, wanted: toWantedAfterStop(pending) })).toBeUndefined();
});

describe("a failed step", () => {
  const fail = (
    fields: Partial<SandboxInfo>,
    step: StartStep,
    code: ErrorCode,
    isRequested = false,
  ) => {
    const info = row({ wanted: COMMAND, main: { pending: true }, ...fields });
    const failure = { step, error: new AppError(code, "failed"), isRequested };
    return { ...info, ...toFailureFields(info, failure, NOW) };
  };

  it("ends a request's start, unless the command may run", () => {
    expect(fail({}, "mount", "peer_unreachable", true).wanted).toBeUndefined();
    expect(fail({ main: {} }, "launch", "sandbox_unavailable", true).wanted).toBe(COMMAND);
  });

  it("is retried without a caller, unless the guest refuses the command", () => {
    expect(fail({}, "mount", "volume_in_use").wanted).toBe(COMMAND);
    expect(fail({}, "launch", "command_not_found").wanted).toBeUndefined();
  });

  it("leaves a failed boot to the restart policy, and counts the attempt", () => {
    const wanted = { ...COMMAND, cause: "policy" } as const;
    const failed = fail({ status: "STOPPED", wanted }, "boot", "restore_failed");
    expect([failed.wanted, failed.restart_count]).toEqual([undefined, 1]);
  });

  it("keeps the networks that the sandbox has yet to join", () => {
    const { wanted } = fail({ wanted: { ...COMMAND, joins } }, "join", "no_quorum", true);
    expect(wanted).toEqual({ state: "idle", cause: "creation", joins });
  });
});
