import { expect, test } from "vitest";
import { isolationFindings } from "../../../../src/domain/maintenance/isolation-findings.ts";
import { limitsWarning } from "../../../../src/domain/index.ts";

const full = { landlock: 6, seccomp: true, cgroup_controllers: ["cpu", "io", "memory", "pids"] };
const none = { landlock: 0, seccomp: true, cgroup_controllers: [], cgroup_problem: "no v2" };

test("doctor has nothing to fix on a host that enforces everything, or runs no VMs", () => {
  expect(isolationFindings(full).map(({ result }) => result)).toEqual(["ok", "ok"]);
  expect(isolationFindings(undefined)).toEqual([]);
});

test("doctor says what is not enforced, and why", () => {
  const [confinement, cgroups] = isolationFindings(none);
  expect(confinement).toMatchObject({
    result: "warn",
    detail: "a guest that escapes QEMU reaches all files of the daemon's user (no Landlock)",
  });
  expect(cgroups?.detail).toMatch(/^no v2; not enforced: processor weights .* process limit/);
  const partly = isolationFindings({ ...full, cgroup_controllers: ["cpu", "memory", "pids"] });
  expect(partly[1]?.detail).toBe("not delegated: io; not enforced: disk weights");
});

test("doctor fails on a host without seccomp", () => {
  const [confinement] = isolationFindings({ ...full, seccomp: false });
  expect(confinement?.result).toBe("fail");
  expect(confinement?.detail).toContain("no VM can start");
});

test("doctor warns while guests can connect to an API without tokens", () => {
  expect(isolationFindings({ ...full, reaches_open_api: true })[0]).toMatchObject({
    result: "warn",
    fix: expect.stringContaining("api_token_file") as unknown,
  });
});

test("a sandbox gets a warning only for limits that its node does not enforce", () => {
  expect(limitsWarning({ cpu_millis: 500 }, "qemu", full)).toBe("");
  expect(limitsWarning({ disk_iops: 100 }, "qemu", none)).toBe("");
  expect(limitsWarning(undefined, "rootfs", undefined)).toBe("");
  expect(limitsWarning({ cpu_millis: 500 }, "qemu", none)).toContain("no cgroups");
  expect(limitsWarning({ disk_iops: 100 }, "exec", undefined)).toContain("driver (exec)");
});
