import { expect, test } from "vitest";
import type { SandboxEnd, SandboxInfo } from "../../../src/domain/index.ts";
import { findFailure, shownStatus } from "../../../src/ui/models/sandbox-failures.ts";
import { aSandbox } from "../../support/fake-http-service.ts";

type End = Pick<SandboxEnd, "reason" | "exit_code" | "signal" | "detail" | "exceeded" | "by_stop">;
const ended = (status: SandboxInfo["status"], end: End) =>
  aSandbox({ status, end: { ...end, at: "" } });

test.each<[SandboxInfo["status"], End, string]>([
  ["STOPPED", { reason: "exited", exit_code: 3 }, "exit code 3"],
  ["DELETED", { reason: "exited", exit_code: 1 }, "exit code 1"],
  ["STOPPED", { reason: "exited", signal: 11 }, "signal 11"],
  ["STOPPED", { reason: "out_of_memory", signal: 9 }, "it ran out of memory"],
  ["STOPPED", { reason: "node_lost" }, "its host went down"],
  ["STOPPED", { reason: "killed" }, "it was killed"],
  ["DELETED", { reason: "killed", exceeded: "disk_quota", detail: "too much" }, "too much"],
])("a sandbox that is %s with the end %j has failed", (status, end, cause) => {
  expect(findFailure(ended(status, end))).toBe(cause);
  expect(shownStatus(ended(status, end))).toMatchObject(
    status === "DELETED" ? { word: "Deleted" } : { word: "Failed", tone: "bad" },
  );
});

test.each<[SandboxInfo["status"], End]>([
  ["STOPPED", { reason: "exited", exit_code: 0 }],
  ["STOPPED", { reason: "exited", signal: 15 }],
  ["STOPPED", { reason: "exited", exit_code: 137 }],
  ["STOPPED", { reason: "exited", signal: 3, by_stop: true }],
  ["STOPPED", { reason: "powered_off" }],
  ["DELETED", { reason: "timed_out" }],
  ["DELETED", { reason: "killed" }],
])("a sandbox that is %s with the end %j has not failed", (status, end) => {
  expect(shownStatus(ended(status, end)).tone).toBe("idle");
});

test("a command that cannot start and a failing health check are failures", () => {
  const error = { code: "not_found", detail: "no such program" };
  expect(findFailure(aSandbox({ status: "STOPPED", main: { error } }))).toBe(error.detail);
  expect(shownStatus(aSandbox({ main: { health: "unhealthy" } }))).toMatchObject({
    word: "Unhealthy",
    tone: "bad",
  });
});
