import { expect, it } from "vitest";
import {
  CLUSTER,
  carrierRecord,
  ownerRecordId,
  projectKey,
  projectRecord,
} from "../../../src/domain/index.ts";
import { jsonCodec } from "../../../src/storage/codec.ts";
import { SCHEMA_KEY, guardDowngrade, isKnownSchema } from "../../../src/storage/downgrade.ts";
import { openCatalog } from "../../../src/storage/index.ts";
import { SPACES, spaceKey } from "../../../src/storage/spaces.ts";
import { memoryDatabase, realClock, recordedLog, templateEntry } from "../../support/storage.ts";

it("keeps the previous release out exactly while there are obstacles, across restarts", async () => {
  const database = memoryDatabase();
  const options = { dir: "unused", log: recordedLog(), clock: realClock };
  const open = () => openCatalog({ ...options, openDatabase: async () => database });
  const schema = async () => jsonCodec.decode((await database.get(SCHEMA_KEY)) ?? "");
  let catalog = await open();
  await catalog.table("sandbox").put("a", { labels: { status: "PAUSED" }, volumes: [] });
  expect(await schema()).toBe(1);

  const entry = templateEntry("tpl-a", 1);
  const request = { containers: [{ start: { command: "serve" } }] };
  await catalog.merge([{ ...entry, value: { ...entry.value!, request } }]);
  await catalog.table("sandbox").put("a", { status: "PAUSED" });
  await catalog.table("sandbox").put("b", { status: "RUNNING", volumes: [{ name: "data" }] });
  await catalog.close();
  catalog = await open();
  expect(await schema()).toContain("paused sandboxes, sandboxes with volumes, templates with");

  await catalog.table("sandbox").delete("b");
  await catalog.merge([{ ...entry, version: 2, value: undefined }]);
  expect(await schema()).toBe("1 with paused sandboxes: install the newer release again");
  await catalog.table("sandbox").put("a", { network: { deny_out: ["10.0.0.0/8"] } });
  expect(await schema()).toContain("1 with sandboxes with network rules:");
  await catalog.table("sandbox").put("a", { status: "RUNNING", asleep_since: "2026-01-01" });
  expect(await schema()).toContain("1 with sleeping sandboxes:");
  await catalog.table("sandbox").put("a", { status: "RUNNING" });
  expect(await schema()).toBe(1);
  const project = projectRecord({
    name: "acme",
    created_at: "2026-01-02T03:04:05Z",
    created_by: "",
  });
  const record = { owner: CLUSTER, kind: "cluster", id: projectKey("acme") } as const;
  await catalog.merge([{ ...record, version: 1, value: project }]);
  expect(await schema()).toContain("1 with projects:");
  await catalog.merge([
    { ...record, version: 2, value: carrierRecord({ deleted_project: "acme" }) },
  ]);
  expect(await schema()).toBe(1);
  const owner = { ...record, id: ownerRecordId("volume", "data", "2026-01-02T03:04:05Z") };
  const value = carrierRecord({ owner: { saved: { is_current: true } } });
  await catalog.merge([{ ...owner, version: 1, value }]);
  expect(await schema()).toContain("1 with volumes with copies:");
  await catalog.close();
});

it("keeps f9e846cc from builds whose steps it can't read, but not from other builds", async () => {
  const database = guardDowngrade(memoryDatabase());
  const schemaWith = async (more: object) => {
    const steps = [{ type: "copy", stage: "0", sources: ["a"], to: "/", ...more }];
    const job = { operation: "BUILD", build: { stages: [{ image: "a", steps }] } };
    const key = spaceKey(SPACES.entry, "job\0a");
    await database.batch([{ type: "put", key, value: jsonCodec.encode({ value: job }) }], {
      sync: false,
    });
    return jsonCodec.decode((await database.get(SCHEMA_KEY)) ?? "");
  };
  expect(await schemaWith({})).toContain("1 with jobs of builds from steps:");
  expect(await schemaWith({ parents: true })).toContain("1 with jobs that copy with a symbolic");
});

it("refuses the obstacles of a later release", () => {
  expect(isKnownSchema("1 with access tokens, quotas: install the newer release again")).toBe(
    false,
  );
});
