/** The file of a backup, and the rules by which its records enter a catalog. */
import { execFileSync } from "node:child_process";
import { gunzipSync } from "node:zlib";
import { afterAll, beforeAll, expect, it } from "vitest";
import { readBackup, readUsage } from "../../src/daemon/control/backups/read.ts";
import { restoreRecords } from "../../src/daemon/control/backups/restore-records.ts";
import { captureRecords } from "../../src/daemon/control/backups/write.ts";
import { createLocalParts } from "../../src/daemon/control/bundles/export-parts.ts";
import { pendingJob } from "../../src/daemon/control/jobs/job-record.ts";
import {
  AWAITS_RESTORE,
  BUNDLE_FILE_BYTES,
  emptyBackup,
  promoteTag,
  findDeadline,
  isWorthBackup,
  restoredNetwork,
  restoredSandbox,
  restoredTag,
  wantsRestart,
  type NetworkRecord,
  type SandboxInfo,
  toCarrier,
  addCounters,
  type BackupHeader,
  type AccessToken,
} from "../../src/domain/index.ts";
import { HEADER, createBackup, splitPieces, emptyNode } from "../support/backup.ts";
import { aSandbox } from "../support/fake-http-service.ts";
import { createBundle, sparseFile, aManifest, type TestFile } from "../support/bundle.ts";
import { templateEntry, templateValue } from "../support/storage.ts";
import { parseLine } from "../../src/daemon/control/backups/record-lines.ts";
import { member } from "../../src/daemon/control/bundles/write.ts";

let file: TestFile;
beforeAll(async () => void (file = await sparseFile()));
afterAll(() => file.close());

const read = (bytes: Uint8Array) => readBackup(splitPieces(bytes));
const header: BackupHeader = { ...HEADER, files: "none" };
const token = (name: string, more = {}): AccessToken => ({
  token_id: name,
  name,
  role: "read",
  secret_sha256: name,
  created_at: "",
  created_by: "",
  ...more,
});

it("stores a shared root filesystem once, and its records for tar and zcat", async () => {
  const input = await createBackup(file);
  expect((await read(input)).manifests).toHaveLength(2);
  expect(input.length).toBeLessThan(1.1 * (await createBundle(file)).length);
  const text = gunzipSync(execFileSync("tar", ["-xOf", "-", "records.jsonl.gz"], { input }));
  expect(text.toString()).toContain('{"kind":"template","id":"tpl-2"');
});

it("says what to do with a bundle, and with a newer format", async () => {
  await expect(read(await createBundle(file))).rejects.toThrow("templatecenter import");
  const newer = member("backup.json", Buffer.from(JSON.stringify({ ...header, version: 5 })));
  await expect(read(Buffer.concat([...newer]))).rejects.toThrow("install a newer one");
});

const usageRow = {
  hour: "2026-11-21T12:00:00.000Z",
  ledger: "l",
  project: "acme",
  counters: addCounters({ cpu_seconds: 1.5 }, undefined),
};
const withUsage = (change: object = {}) =>
  createBackup(file, {
    header,
    async *readUsage() {
      yield [{ ...usageRow, ...change }];
    },
  });

it("stores usage as an owner record, which earlier releases accept and leave out", async () => {
  const input = await withUsage();
  const text = gunzipSync(execFileSync("tar", ["-xOf", "-", "records.jsonl.gz"], { input }));
  const line = text.toString().trimEnd().split("\n").at(-1)!;
  expect(JSON.parse(line)).toMatchObject({ kind: "cluster", id: "owner-usage" });
  expect(parseLine(line)).toBeUndefined();
  expect((await readUsage(await read(input)).next()).value).toEqual([usageRow]);
});

it.each([
  { hour: "2026-11-21T12:30:00.000Z" },
  { hour: "2026-13" },
  { project: "a/b" },
  { counters: { ...usageRow.counters, cpu_seconds: -1 } },
  { counters: {} },
])("refuses usage with %j", async (change) => {
  await expect(read(await withUsage(change))).rejects.toThrow("usage is invalid");
});

const carrier = toCarrier("token", "a", token("a"));
const deep: unknown = JSON.parse("[".repeat(200) + "]".repeat(200));

it.each([
  ["an id that is a path", "template", "../x", templateValue("../x"), "cannot have the id"],
  ["another record's id", "template", "tpl-x", templateValue("tpl-y"), "cannot have the id"],
  ["a list of members", "cluster", "config", carrier, "cannot have the id"],
  ["an unreadable record", "cluster", "webhook-ci", carrier, "webhook ci cannot be read"],
  ["a deep value", "template", "tpl-x", { ...templateValue("tpl-x"), deep }, "nested too deeply"],
] as const)("refuses %s, and names it as missing", async (_, kind, id, value, reason) => {
  expect(() => parseLine(JSON.stringify({ kind, id, value }))).toThrow(reason);
  const records = captureRecords({ list: () => [] });
  records.template.set("tpl-good", templateValue("tpl-good"));
  (records[kind] as Map<string, unknown>).set(id, value);
  const backup = await read(await createBackup(file, { header, records }));
  expect(backup.gaps.missing_records).toEqual([expect.stringContaining(reason)]);
  const complete = createBackup(file, { header, records, mustBeComplete: true });
  await expect(complete).rejects.toMatchObject({ code: "data_would_be_lost" });
  expect([...backup.records.template.keys()]).toEqual(["tpl-good"]);
});

it("lists files as missing if a restore would refuse their manifest", async () => {
  const manifest = aManifest(file);
  manifest.artifact.ext4_size_bytes = BUNDLE_FILE_BYTES + 1;
  const open = async () => ({
    manifest,
    body: splitPieces(Buffer.alloc(0)),
    parts: createLocalParts([]),
  });
  const { missing } = (await read(await createBackup(file, { open }))).gaps;
  expect(missing.map(({ template_id }) => template_id)).toEqual(["tpl-1", "tpl-2"]);
  expect(missing[0]?.reason).toContain("artifact.ext4_size_bytes");
});

it("has the records of one moment, whatever changes while it is written", async () => {
  const { catalog } = await emptyNode();
  const all = (version: number) =>
    Array.from({ length: 1_000 }, (_, at) => templateEntry(`tpl-${at}`, version, `v${version}`));
  await catalog.merge(all(1));
  const records = captureRecords(catalog);
  await catalog.merge([...all(2), templateEntry("tpl-late", 1)]);
  const { template } = (await read(await createBackup(file, { header, records }))).records;
  expect(Object.fromEntries(template)).toEqual(
    Object.fromEntries(all(1).map(({ id, value }) => [id, value])),
  );
});

it("ends the work that was in progress, and forgets the previous leaders", async () => {
  const node = await emptyNode();
  const saved = emptyBackup();
  for (const status of ["PENDING", "CREATING", "DELETING", "FAILED"] as const) {
    saved.template.set(status, { ...templateValue(status), status, epoch: 9, last_error: "own" });
  }
  const ids = { job_id: "j", template_id: "PENDING", request_id: "", resource_id: "" };
  const about = { resource_type: "template", operation: "CREATE", phase: "SNAPSHOTTING" } as const;
  saved.job.set(
    "j",
    pendingJob({ node: "a", nowMs: 0, limitMs: 1 }, { ...ids, ...about, instance_type: "" }),
  );
  await restoreRecords(node, saved, false);
  expect(
    [...node.records.list("template")].map((one) => [one.template_id, one.last_error, one.epoch]),
  ).toEqual([
    ["DELETING", AWAITS_RESTORE, undefined],
    ["FAILED", "own", undefined],
    ["PENDING", AWAITS_RESTORE, undefined],
  ]);
  expect(node.records.get("job", "j")).toMatchObject({
    status: "FAILED",
    error_code: "job_interrupted",
  });
});

it("merges revocations, but no token that the cluster may have revoked and forgotten", async () => {
  const node = await emptyNode();
  for (const name of ["both", "new"]) await node.records.update("token", name, () => token(name));
  const saved = emptyBackup();
  saved.token.set("both", token("both", { revoked_at: "then" })).set("old", token("old"));
  expect((await restoreRecords(node, saved, true)).warnings).toHaveLength(1);
  expect([...node.records.list("token")]).toMatchObject([
    { name: "both", revoked_at: "then" },
    { name: "new" },
  ]);
});

const TIMED = { timeout_s: 60, end_at: "2026-11-21T12:00:00.000Z" };

it.each<[Partial<SandboxInfo>, boolean]>([
  [{}, true],
  [{ status: "STOPPED" }, true],
  [{ ...TIMED, status: "PAUSED" }, true],
  [{ ...TIMED, on_timeout: "pause" }, true],
  [{ ...TIMED, durable: true }, true],
  [{ end_at: TIMED.end_at, requested_end_at: null }, true],
  [{ status: "STOPPED", delete_when: "stopped", stop_keeps: true }, true],
  [TIMED, false],
  [{ idle_timeout_s: 60 }, false],
  [{ delete_when: "stopped" }, false],
  [{ purpose: "volume" }, false],
])("of a sandbox with %j, a backup is wanted: %s", (fields, isWanted) => {
  expect(isWorthBackup(aSandbox({ status: "RUNNING", ...fields }))).toBe(isWanted);
});

it("restores an old sandbox so that nothing starts or deletes it at once", () => {
  const [takenAt, now] = ["2026-01-01T00:00:00.000Z", "2026-06-01T00:00:00.000Z"];
  const saved = aSandbox({ ...TIMED, status: "RUNNING", restart: "always", delete_after_s: 60 });
  for (const withoutMemory of [false, true]) {
    const nowMs = Date.parse(now);
    const info = restoredSandbox(saved, { nodeId: "new", takenAt, nowMs, withoutMemory });
    expect(info).toMatchObject({ status: withoutMemory ? "STOPPED" : "PAUSED", node_id: "new" });
    expect(findDeadline(info)).toBe("2026-06-01T00:01:00.000Z");
    expect(wantsRestart(info, nowMs)).toBe(false);
  }
});

it("gives a restored sandbox its address in a network, unless another member has it", () => {
  const saved = {
    sandbox_id: "sb-1",
    created_at: "then",
    node_id: "old",
    aliases: ["api"],
    address: "10.1.0.2",
  };
  const info = aSandbox({ sandbox_id: "sb-1", created_at: "now", node_id: "new" });
  const rejoin = (member: typeof saved) =>
    restoredNetwork({ members: [member] } as NetworkRecord, saved, info);
  expect(rejoin(saved)?.members).toEqual([{ ...saved, created_at: "now", node_id: "new" }]);
  expect(rejoin({ ...saved, sandbox_id: "sb-2" })).toBeUndefined();
});

it("moves a tag only to where its own history went on", () => {
  const change = (id: string) => ({ name: "prod", id, actor: "", at: "" });
  const first = promoteTag(undefined, "tpl-1", change("1"))!;
  const later = promoteTag(first, "tpl-2", change("2"))!;
  expect(restoredTag(later, first)).toBe(later);
  expect(restoredTag(first, later)).toBeUndefined();
  expect(restoredTag(later, promoteTag(first, "tpl-3", change("3")))).toBeUndefined();
});
