import { expect, test } from "vitest";
import {
  endWith,
  isLeftToOthers,
  leftToOthers,
} from "../../../../../src/daemon/control/templates/job-capacity.ts";
import type { Nodes } from "../../../../../src/daemon/control/records/nodes.ts";
import { AppError, type JobRecord, type StorageMode } from "../../../../../src/domain/index.ts";
import { driverFields } from "../../../../support/node-capabilities.ts";

const MIB = 1024 ** 2;
const job = (change: object = {}) =>
  ({ job_id: "j", status: "RUNNING", phase: "PULLING", ...change }) as unknown as JobRecord;
const tooSmall = new AppError("disk_space_low", "100 are needed", { meta: { needed: 100 * MIB } });

/** Returns the nodes: this one is `a`, and the others have the given MiB free. */
function nodes(free: Record<string, number>, change: Record<string, object> = {}): Nodes {
  const all = Object.entries({ a: 1, ...free }).map(([node_id, mib]) => ({
    node_id,
    healthy: true,
    drained: false,
    storage: { mode: "healthy" satisfies StorageMode, free_bytes: mib * MIB },
    ...change[node_id],
  }));
  return { self: "a", all: () => all } as unknown as Nodes;
}

test("a build without capacity is left to other nodes while one of them has enough", () => {
  expect(leftToOthers(job(), tooSmall, nodes({ b: 200 }))).toMatchObject({ no_room_on: ["a"] });
  const tried = job({ no_room_on: ["b"] });
  expect(leftToOthers(tried, tooSmall, nodes({ b: 200, c: 200 }))).toMatchObject({
    no_room_on: ["b", "a"],
  });
  expect(leftToOthers(tried, tooSmall, nodes({ b: 200 }))).toBeUndefined();
  expect(leftToOthers(job(), tooSmall, nodes({ b: 50 }))).toBeUndefined();
});

test.each([
  ["is down", { healthy: false }],
  ["is drained", { drained: true }],
  ["takes no new data", { storage: { mode: "delete_only", free_bytes: 200 * MIB } }],
])("a build is not left to a node that %s", (_why, state) => {
  const known = nodes({ b: 200 }, { b: state });
  expect(leftToOthers(job(), tooSmall, known)).toBeUndefined();
  // Then the node without capacity tries again, so that some node works on the job.
  expect(isLeftToOthers(job({ no_room_on: ["a"] }), known)).toBe(false);
  expect(isLeftToOthers(job({ no_room_on: ["a"] }), nodes({ b: 200 }))).toBe(true);
});

test("any other error, and any error after the build, ends the job", () => {
  const others = nodes({ b: 200 });
  const other = new AppError("disk_space_low");
  expect(leftToOthers(job({ phase: "DISTRIBUTING" }), other, others)).toBeUndefined();
  expect(leftToOthers(job(), new AppError("internal"), others)).toBeUndefined();
  expect(leftToOthers(job({ status: "FAILED" }), tooSmall, others)).toBeUndefined();
  const error = new Error("x");
  expect(endWith(job(), error, others)).toBe(error);
});

test("the error says when no node has capacity, and a single node's error stays as it is", () => {
  expect(endWith(job(), tooSmall, nodes({ b: 50 }))).toMatchObject({
    code: "disk_space_low",
    message: "no node has capacity for the build; 100 are needed",
  });
  expect(endWith(job(), tooSmall, nodes({}))).toBe(tooSmall);
});

test("a build without memory is left to others, whatever their disks have free", () => {
  const meta = { needed: 500 * MIB };
  const busy = new AppError("no_capacity", "500 MiB are needed", { meta });
  expect(leftToOthers(job(), busy, nodes({ b: 50 }))).toMatchObject({ no_room_on: ["a"] });
  expect(endWith(job(), busy, nodes({ b: 50 }))).toMatchObject({
    code: "no_capacity",
    message: "no node has capacity for the build; 500 MiB are needed",
  });
});

test("a build is left only to nodes whose driver can run its steps", () => {
  const unsupported = new AppError("driver_unsupported");
  const building = (step: object) => job({ build: { stages: [{ image: "a", steps: [step] }] } });
  const run = building({ type: "run", words: ["true"] });
  const env = building({ type: "env", values: [["A", "1"]] });
  const other = (driver: string) => nodes({ b: 200 }, { b: driverFields(driver) });
  expect(leftToOthers(run, unsupported, other("qemu"))).toMatchObject({ no_room_on: ["a"] });
  expect(leftToOthers(run, unsupported, other("exec"))).toBeUndefined();
  expect(leftToOthers(env, unsupported, other("exec"))).toMatchObject({ no_room_on: ["a"] });
  expect(leftToOthers(env, unsupported, other("rootfs"))).toBeUndefined();
});
