/** How folders get their worker. Real workers are in e2e/vm-workers. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { Assignments } from "../../../../../src/runtime/vm/workers/assignments.ts";
import { NewFolders } from "../../../../../src/runtime/vm/workers/new-folders.ts";
import type { VmWorker } from "../../../../../src/runtime/vm/workers/vm-worker.ts";

async function createNode(...names: string[]) {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-assignments-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  for (const name of names) await mkdir(join(dir, name));
  const [sandboxes, remote] = [new Set<string>(), { newFolders: new NewFolders(dir) }];
  const worker = {
    isStarted: true,
    sandboxes,
    use: (work: (given: typeof remote) => unknown) => work(remote),
    assign: (id: string) => sandboxes.add(id),
    unassign: (id: string) => sandboxes.delete(id),
  };
  const assignments = new Assignments(dir, [worker as unknown as VmWorker]);
  return { dir, sandboxes, assignments, take: vi.spyOn(remote.newFolders, "take") };
}

test("the main thread gets only the folders that are new since the last survey", async () => {
  const { dir, sandboxes, assignments, take } = await createNode("a", "b");
  await assignments.discover();
  await mkdir(join(dir, "c"));
  await assignments.discover();
  await assignments.discover();
  expect(take.mock.settledResults.map(({ value }) => value as unknown)).toEqual([
    ["a", "b"],
    ["c"],
    [],
  ]);
  expect([...sandboxes]).toEqual(["a", "b", "c"]);
});

test("a folder that returns under the id of a deleted sandbox gets a worker", async () => {
  const { dir, sandboxes, assignments } = await createNode("a");
  await assignments.discover();
  await assignments.use("a", async (_remote, assignment) => {
    await rm(join(dir, "a"), { recursive: true });
    assignment.exists = false;
  });
  expect([assignments.mayHave("a"), sandboxes.size]).toEqual([false, 0]);
  await mkdir(join(dir, "a"));
  expect(assignments.mayHave("a")).toBe(true);
  await assignments.discover();
  expect([...sandboxes]).toEqual(["a"]);
});
