/** Two nodes keep what a build copies. */
import { expect, test } from "vitest";
import {
  keepUploads,
  chooseKeepers,
} from "../../../../../src/daemon/control/builds/upload-copies.ts";
import type { Entry, JobRecord } from "../../../../../src/domain/index.ts";
import { createQueues } from "../../../../support/work.ts";
import { manualClock } from "../../../../support/storage.ts";
import { indexLists } from "../../../../support/records.ts";

const node = (node_id: string, change = {}) => ({
  node_id,
  healthy: true,
  drained: false,
  ...change,
});

test.each([
  ["a", "a b"],
  ["c", "c a"],
  ["gone", "a b"],
])("the uploads of a build that %s took are kept by %s", (submitted_to, expected) => {
  const nodes = [node("c"), node("b"), node("a")];
  expect(chooseKeepers({ submitted_to }, nodes).join(" ")).toBe(expected);
});

test("nodes that are down or drained keep none", () => {
  const nodes = [node("a"), node("b", { healthy: false }), node("c", { drained: true }), node("d")];
  expect(chooseKeepers({ submitted_to: "a" }, nodes)).toEqual(["a", "d"]);
  expect(chooseKeepers({ submitted_to: "b" }, nodes)).toEqual(["d", "a"]);
});

test("a copy that fails is fetched after a pause, and one that is here is not", async () => {
  const [one, two] = ["1", "2"].map((digit) => digit.repeat(64));
  const copy = (upload?: string) => ({ type: "copy", upload, sources: ["."], to: "/" });
  const steps = [copy(one), copy(two), copy(one), { type: "run", words: ["true"] }];
  const job = (job_id: string, change = {}) =>
    ({
      job_id,
      status: "RUNNING",
      submitted_to: "a",
      operation: "BUILD",
      build: { stages: [{ image: "x", steps }] },
      ...change,
    }) as unknown as JobRecord;
  const jobs = [job("j"), job("over", { status: "READY" }), job("plain", { build: undefined })];
  jobs.push(job("other", { submitted_to: "c" }));
  let changed: (entry: Entry) => void = () => undefined;
  const requested: string[] = [];
  let isThere = false;
  const clock = manualClock();
  const queue = keepUploads({
    catalog: {
      subscribe(listener) {
        changed = listener;
        return () => (changed = () => undefined);
      },
    },
    records: {
      index: indexLists(() => jobs),
      get: (_: string, id: string) => jobs.find(({ job_id }) => job_id === id),
    } as never,
    nodes: {
      self: "b",
      all: () => ["a", "b", "c"].map((id) => node(id)) as never,
      onChange: () => () => undefined,
    },
    uploads: {
      async keep(hash) {
        requested.push(hash);
        if (!isThere) throw new Error("no node has it");
      },
    },
    queues: createQueues(clock),
  });
  const publish = async () => {
    for (const { job_id: id } of jobs) changed({ kind: "job", id } as Entry);
    await new Promise(setImmediate);
  };
  await new Promise(setImmediate);
  expect(requested.splice(0)).toEqual([one]);
  isThere = true;
  clock.fire();
  await publish();
  await publish();
  expect(requested.splice(0)).toEqual([one, two]);
  await queue.stop();
  jobs.push(job("later"));
  await publish();
  expect(requested).toEqual([]);
});
