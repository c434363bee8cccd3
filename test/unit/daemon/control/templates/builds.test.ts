/** Tests how the worker of builds ends a job. */
import { expect, onTestFinished, test, vi } from "vitest";
import { createFacts, createRecords } from "../../../../../src/daemon/control/records/records.ts";
import { BuildsWorker } from "../../../../../src/daemon/control/templates/builds.ts";
import { pendingJob } from "../../../../../src/daemon/control/jobs/job-record.ts";
import { loneRegisters, openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { manualClock, recordedLog } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

test("a cancelled job ends although the disk refuses to remove its scratch files", async () => {
  const catalog = await openMemoryCatalog();
  onTestFinished(() => catalog.close());
  const clock = manualClock();
  const records = createRecords(catalog, loneRegisters(catalog) as never);
  const job = pendingJob(
    { node: "a", nowMs: clock.now(), limitMs: 60_000 },
    {
      job_id: "j1",
      template_id: "tpl-1",
      request_id: "r1",
      resource_id: "tpl-1",
      resource_type: "template",
      operation: "CREATE",
      instance_type: "cubebox",
      phase: "PULLING",
      cancel_requested: true,
    },
  );
  await records.update("job", job.job_id, () => job);
  const { signal } = new AbortController();
  const leadership = { templateId: "tpl-1", epoch: 1, signal, isValid: () => true };
  const onJobEnd = vi.fn();
  const worker = new BuildsWorker({
    queues: createQueues(clock),
    catalog,
    records,
    clock,
    onJobEnd,
    log: recordedLog(),
    concurrency: 1,
    facts: createFacts(catalog, clock, "a"),
    nodes: { self: "a", all: () => [], get: () => undefined },
    leaderships: {
      onOpportunity: () => () => undefined,
      use: (_: string, work: (held: unknown) => Promise<void>) => work(leadership),
    },
    jobLog: { append: () => undefined },
    dropScratch: () => Promise.reject(new Error("EIO: i/o error")),
  } as never);
  worker.queue.start();
  await worker.queue.running(job.job_id);
  const ended = { status: "FAILED", error_code: "job_cancelled" };
  expect(records.get("job", job.job_id)).toMatchObject(ended);
  expect(onJobEnd).toHaveBeenCalledOnce();
});
