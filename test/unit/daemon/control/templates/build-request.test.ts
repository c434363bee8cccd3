import { randomBytes, randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  reserveBuild,
  submitBuild,
  type BuildRequestDeps,
} from "../../../../../src/daemon/control/templates/build-request.ts";
import {
  buildTemplateSchema,
  parseStoredBuild,
  storageOptions,
  type CallContext,
} from "../../../../../src/domain/index.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { aNode } from "../../../../support/fake-http-service.ts";
import { memoryRecords, noTemplateQuota } from "../../../../support/records.ts";

const context: CallContext = { requestId: "r", actor: "socket" };
const request = buildTemplateSchema.parse({ stages: [{ image: "example.com/a:1", steps: [] }] });

function createDeps(records: Records, onDemandBuilds = false) {
  let now = 0;
  return {
    records,
    onDemandBuilds,
    templateQuota: noTemplateQuota,
    nodes: { self: "node-a", all: () => [aNode({ driver: "qemu" })] },
    builds: { reconcile: () => undefined },
    jobLog: { append: () => undefined },
    clock: { now: () => now++ },
    random: { uuid: randomUUID, bytes: randomBytes },
    jobDeadlineMs: 60_000,
    catchUp: async () => undefined,
    checkReference: () => undefined,
    normalizeReference: String,
    imageTable: { findGiven: () => undefined },
  } as unknown as BuildRequestDeps;
}

test("steps that a minority had accepted are accepted again, and other steps are refused", async () => {
  const once = memoryRecords(await openMemoryCatalog());
  // A proposer that gets no majority applies its change to what it reads then.
  const update: Records["update"] = async (kind, id, change, options) => {
    await once.update(kind, id, change, options);
    return once.update(kind, id, change, options);
  };
  const deps = createDeps({ ...once, update });
  const jobId = await reserveBuild(deps, context);
  expect(await submitBuild(deps, request, context, jobId)).toBe(jobId);
  await expect(submitBuild(deps, request, context, jobId)).rejects.toMatchObject({
    code: "job_not_active",
  });
});

test.each([
  [false, {}, {}],
  [true, {}, { on_demand: true, copies: 2 }],
  [true, { on_demand: false }, {}],
  [true, { copies: 3 }, { on_demand: true, copies: 3 }],
  [false, { on_demand: true, copies: 3 }, { on_demand: true, copies: 3 }],
  [false, { expire_after_s: 60 }, { expire_after_s: 60 }],
])("with the default %s, the options %j are stored as %j", async (isDefault, options, stored) => {
  const records = memoryRecords(await openMemoryCatalog());
  const id = await submitBuild(createDeps(records, isDefault), { ...request, ...options }, context);
  const { request: image = {}, build } = records.get("job", id) ?? {};
  expect(storageOptions(image)).toEqual(stored);
  expect(Object.keys(build ?? {})).toEqual(["stages"]);
});

test.each([
  ["image", undefined],
  ["derived image", 604_800],
  ["empty", 604_800],
] as const)("a build for the use %s gets the expiry %s", async (use, expiry) => {
  const records = memoryRecords(await openMemoryCatalog());
  const asImage = { stages: [{ image: "scratch", steps: [] }], as_image: true };
  const id = await submitBuild(createDeps(records), asImage, context, undefined, use);
  expect(records.get("job", id)?.request?.expire_after_s).toBe(expiry);
});

test.each([
  [{ copies: 3 }, "copies needs on_demand"],
  [{ parent_image: "sha256:0" }, "parent_image needs as_image"],
  [{ as_image: true, on_demand: false }, "on_demand excludes as_image"],
])("the options %j are refused", async (options, text) => {
  const deps = createDeps(memoryRecords(await openMemoryCatalog()));
  await expect(submitBuild(deps, { ...request, ...options }, context)).rejects.toThrow(text);
});

test.each([
  ["a.test/two", true],
  ["b.test/two", false],
])("after the cluster's own a.test/one, %s gets the login: %s", async (image, isKept) => {
  const records = memoryRecords(await openMemoryCatalog());
  const own = { template_id: "tpl-1" };
  const kept: string[] = [];
  const deps = {
    ...createDeps(records),
    imageTable: {
      findGiven: (name: { image: string }) => (name.image === image ? undefined : own),
    },
    templates: { get: () => own },
    builds: { keepCredentials: (jobId: string) => kept.push(jobId) },
  } as unknown as BuildRequestDeps;
  const stages = [
    { name: "one", image: "a.test/one", steps: [] },
    { image, steps: [] },
  ];
  const login = { registry_username: "me", registry_password: "secret" };
  const id = await submitBuild(deps, { stages, ...login }, context);
  expect(kept).toEqual(isKept ? [id] : []);
  expect(records.get("job", id)?.request?.registry_username).toBe(isKept ? "me" : undefined);
});

test("the restrictions of the steps are stored in one field, and the steps as they came", async () => {
  const records = memoryRecords(await openMemoryCatalog());
  const step = { type: "run" as const, words: ["true"], secrets: [{ name: "OWN" }] };
  const stages = [{ image: "example.com/a:1", steps: [step] }];
  const network = { allow_internet_access: false };
  const hosts = [{ name: "a.test", address: "127.0.0.1" }];
  const ulimits = [{ name: "core" as const, soft: 0, hard: 0 }];
  const request = { stages, step_network: network, step_hosts: hosts, step_ulimits: ulimits };
  const job = records.get("job", await submitBuild(createDeps(records), request, context));
  expect(parseStoredBuild(job ?? {})).toEqual({
    stages,
    restrictions: { network, options: { hosts, ulimits } },
  });
});
