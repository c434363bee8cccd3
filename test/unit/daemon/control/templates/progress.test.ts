import { expect, test } from "vitest";
import { pendingJob } from "../../../../../src/daemon/control/jobs/job-record.ts";
import { createFacts } from "../../../../../src/daemon/control/records/records.ts";
import {
  createProgress,
  dropForgottenProgress,
} from "../../../../../src/daemon/control/templates/progress.ts";
import { emptyNode } from "../../../../support/backup.ts";

test("the progress of a job that is gone is dropped, and that of other jobs stays", async () => {
  const { catalog, records, clock } = await emptyNode();
  const facts = createFacts(catalog, clock, "a");
  const job = pendingJob(
    { node: "a", nowMs: 0, limitMs: 1_000 },
    {
      job_id: "kept",
      template_id: "tpl-1",
      request_id: "r-1",
      resource_type: "template",
      resource_id: "tpl-1",
      operation: "CREATE",
      instance_type: "cubebox",
      phase: "PULLING",
    },
  );
  await records.update("job", "kept", () => job);
  for (const jobId of ["gone", "kept"]) createProgress({ facts, clock, jobId }).replicas(0, 1);
  const listIds = () => [...catalog.list("job-progress")].map(({ id }) => id);
  await expect.poll(listIds).toEqual(["gone", "kept"]);
  await dropForgottenProgress({ catalog, records, facts });
  expect(listIds()).toEqual(["kept"]);
  await catalog.close();
});
