import { randomBytes, randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  reserveBuild,
  submitBuild,
  type BuildRequestDeps,
} from "../../../../../src/daemon/control/templates/build-request.ts";
import { buildTemplateSchema, type CallContext } from "../../../../../src/domain/index.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { aNode } from "../../../../support/fake-http-service.ts";
import { memoryRecords, noTemplateQuota } from "../../../../support/records.ts";

const context: CallContext = { requestId: "r", actor: "socket" };
const request = buildTemplateSchema.parse({ stages: [{ image: "example.com/a:1", steps: [] }] });

test("steps that a minority had accepted are accepted again, and other steps are refused", async () => {
  const once = memoryRecords(await openMemoryCatalog());
  // A proposer that gets no majority applies its change to what it reads then.
  const update: Records["update"] = async (kind, id, change, options) => {
    await once.update(kind, id, change, options);
    return once.update(kind, id, change, options);
  };
  let now = 0;
  const deps = {
    records: { ...once, update },
    templateQuota: noTemplateQuota,
    nodes: { self: "node-a", all: () => [aNode({ driver: "qemu" })] },
    builds: { reconcile: () => undefined },
    jobLog: { append: () => undefined },
    clock: { now: () => now++ },
    random: { uuid: randomUUID, bytes: randomBytes },
    jobDeadlineMs: 60_000,
    checkReference: () => undefined,
  } as unknown as BuildRequestDeps;
  const jobId = await reserveBuild(deps, context);
  expect(await submitBuild(deps, request, context, jobId)).toBe(jobId);
  await expect(submitBuild(deps, request, context, jobId)).rejects.toMatchObject({
    code: "job_not_active",
  });
});
