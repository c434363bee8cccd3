/** One project fills each store that projects share, and another project's entries stay. */
import { expect, it, onTestFinished } from "vitest";
import { trimJobs } from "../../src/daemon/control/jobs/job-list.ts";
import { createEventHub } from "../../src/daemon/control/records/events.ts";
import { EndedSandboxes } from "../../src/daemon/control/sandboxes/state/ended.ts";
import { SandboxHistory } from "../../src/daemon/control/webhooks/sandbox-history.ts";
import { UploadPermits } from "../../src/daemon/http/e2b/upload-permits.ts";
import { createServicesFor } from "../../src/daemon/http/scope/views.ts";
import { CLUSTER, LIMITS, type SandboxInfo } from "../../src/domain/index.ts";
import { createIdempotencyStore } from "../../src/storage/index.ts";
import { aJob, createFakeService } from "../support/fake-http-service.ts";
import { realRandom as random } from "../support/http-app.ts";
import { memoryRecords } from "../support/records.ts";
import { openMemoryCatalog } from "../support/snapshot-node.ts";
import { manualClock, recordedLog } from "../support/storage.ts";

async function openNode() {
  const catalog = await openMemoryCatalog();
  onTestFinished(() => catalog.close());
  const clock = manualClock();
  const later = () => new Date(++clock.time).toISOString();
  return { catalog, clock, later, random, nodeId: "a", log: recordedLog() };
}

const repeat = (count: number, work: (at: number) => unknown): void => {
  for (let at = 0; at < count; at++) work(at);
};

it.each([
  ["number", LIMITS.endedSandboxesKept.each + 1, 0, 0],
  ["logs", LIMITS.endedLogsBytes.each / LIMITS.endedLogBytes + 1, LIMITS.endedLogBytes, 0],
  ["labels", 100, 0, 50_000],
])("keeps deleted sandboxes beside a project that exceeds the %s", async (_, count, log, label) => {
  const node = await openNode();
  const files = new Map<string, string>();
  const folders = {
    names: async () => [],
    read: async (path: string) => files.get(path),
    write: async (path: string, text: string) => void files.set(path, text.slice(0, 100)),
    remove: async (path: string) => void files.delete(path),
  };
  const ended = new EndedSandboxes({ ...node, folders, dir: "/logs" });
  const end = async (id: string, project: string | undefined, text: string, size: number) => {
    await ended.keepLog(id, { position: 0, bytes: Buffer.from(text) });
    const labels: Record<string, string> = { note: "x".repeat(size) };
    ended.keep({ sandbox_id: id, project, labels, created_at: node.later() } as SandboxInfo);
  };
  await end("theirs", "globex", "why it failed", 60_000);
  await end("own", undefined, "why it failed", 0);
  for (let at = 0; at < count; at++) await end(`acme-${at}`, "acme", "x".repeat(log), label);
  await ended.trim();
  const ids = ended.list().map(({ sandbox_id }) => sandbox_id);
  expect(ids.slice(-2)).toEqual(["own", "theirs"]);
  expect(ids).toContain(`acme-${count - 1}`);
  expect(ids.length).toBeLessThan(count + 2);
  expect(Buffer.from((await ended.log("theirs")).bytes).toString()).toBe("why it failed");
});

it("keeps ended jobs, and with them their logs", async () => {
  const { catalog, later } = await openNode();
  const projects = ["globex", ...Array<string>(LIMITS.endedJobsKept.each + 1).fill("acme")];
  await catalog.merge(
    projects.map((project, at) => {
      const value = aJob({ job_id: `job-${at}`, project, status: "READY", updated_at: later() });
      return { owner: CLUSTER, kind: "job" as const, id: value.job_id, version: 1, value };
    }),
  );
  const records = memoryRecords(catalog);
  expect(await trimJobs(records)).toBe(1);
  expect(records.get("job", "job-0")).toMatchObject({ project: "globex" });
  expect(records.get("job", "job-1")).toBeUndefined();
});

it("resumes a project's event stream, unless an event that it sees is gone", () => {
  const events = createEventHub(manualClock(), random, ({ data }) => data);
  const servicesFor = createServicesFor({ ...createFakeService().services, events });
  const start = events.lastId();
  const resume = (project: string | undefined, role: "use" | "write" = "write") =>
    servicesFor({ actor: "token:a", role, project })
      .events.since(start)
      ?.map(({ subject }) => subject);
  const flood = (data: Record<string, unknown>) =>
    repeat(LIMITS.eventsKept.each + 1, () => events.publish("replica", "flood", data));
  events.publish("replica", "theirs", { project: "globex" });
  events.publish("replica", "shared", { project: "acme", shared: true });
  flood({ project: "acme" });
  flood({});
  expect(resume("globex")).toEqual(["theirs", "shared"]);
  expect(resume("globex", "use")).toEqual(["theirs", "shared"]);
  expect([resume("acme"), resume(undefined)]).toEqual([undefined, undefined]);
  flood({ shared: true });
  expect(resume("globex")).toBeUndefined();
});

it("keeps the stored events of sandboxes", async () => {
  const node = await openNode();
  const history = new SandboxHistory(node, []);
  const start = (subject: string, project: string) => {
    const data = { sandbox_id: subject, status: "RUNNING", project };
    history.hear({ id: "", type: "sandbox", at: node.later(), subject, data });
  };
  start("theirs", "globex");
  repeat(LIMITS.sandboxEventsKept.each + 1, (at) => start(`acme-${at}`, "acme"));
  await history.save();
  await history.trim();
  const oldest = await history.find(() => true, { limit: 2, isOldestFirst: true });
  expect(oldest.map(({ data }) => data["sandbox_id"])).toEqual(["theirs", "acme-1"]);
});

it("counts the stored responses of a project's tokens together, also after a restart", async () => {
  const { catalog, clock } = await openNode();
  const answer = "x".repeat(LIMITS.idempotencyBytes.each / 2.5);
  const keep = async (key: string, project: string) => {
    const store = createIdempotencyStore(catalog, clock);
    clock.time++;
    await store.begin(key, "h");
    await store.finish(key, answer, project);
    return store;
  };
  await keep("theirs key", "globex");
  for (const token of ["first", "second"]) await keep(`${token} key`, "acme");
  const store = await keep("third key", "acme");
  expect((await store.begin("theirs key", "h")).state).toBe("replay");
  expect((await store.begin("second key", "h")).state).toBe("replay");
  await expect(store.begin("first key", "h")).rejects.toThrow("too large to be kept");
});

it("keeps the addresses for uploads", () => {
  const permits = new UploadPermits(manualClock(), random);
  const [theirs, first] = [permits.give("globex", "files"), permits.give("acme", "other")];
  repeat(10_000, () => permits.give("acme", "other"));
  expect(permits.take(theirs)).toBe("files");
  expect(() => permits.take(first)).toThrow("not valid any more");
});
