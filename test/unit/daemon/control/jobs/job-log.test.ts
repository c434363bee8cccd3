/**
 * Tests the log of a job on which several nodes have worked: one order, and silent nodes are named.
 */
import { afterEach, describe, expect, test, vi } from "vitest";
import { serveJobRpc, createJobRpc } from "../../../../../src/daemon/control/jobs/job-rpc.ts";
import {
  createJobLog,
  readClusterLog,
  type JobLog,
} from "../../../../../src/daemon/control/jobs/job-log.ts";
import {
  AppError,
  CLUSTER,
  LIMITS,
  type Clock,
  type JobRecord,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { aJob } from "../../../../support/fake-http-service.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { memoryDatabase, recordedLog } from "../../../../support/storage.ts";

const JOB = { job_id: "job-1", submitted_to: "host-1", workers: ["host-2", "host-3"] };
const quiet = { warn: () => undefined } as never;
const hub = { publish: () => undefined } as never;

let now = Date.parse("2026-01-01T00:00:00.000Z");
const clock: Clock = { ...realClock, now: () => now };
const opened: OpenedCatalog[] = [];

afterEach(async () => {
  for (const catalog of opened.splice(0)) await catalog.close();
});

async function aLog(): Promise<JobLog> {
  const catalog = await openMemoryCatalog();
  opened.push(catalog);
  return createJobLog(catalog, hub, clock, quiet);
}

async function threeNodes() {
  const logs = new Map<string, JobLog>();
  for (const id of ["host-1", "host-2", "host-3"]) logs.set(id, await aLog());
  const say = (node: string, message: string) => {
    now += 10;
    logs.get(node)?.append(JOB.job_id, "info", message);
  };
  const readAt = (self: string, range = {}, down: readonly string[] = []) => {
    const jobLog = logs.get(self);
    if (jobLog === undefined) throw new Error(`no node ${self}`);
    const fetchLines = async (node: string, id: string, requested: object) => {
      if (down.includes(node)) throw new AppError("peer_unreachable", `${node} cannot be reached`);
      return (await logs.get(node)?.read(id, requested)) ?? [];
    };
    return readClusterLog({ self, jobLog, fetchLines }, JOB, range);
  };
  return { logs, say, readAt };
}

const texts = ({ items }: { items: readonly { message: string }[] }) =>
  items.map(({ message }) => message);

describe("the log of a job, kept by three nodes", () => {
  test("gives its last lines, of which each node reads only its own end", async () => {
    const { logs, say, readAt } = await threeNodes();
    for (let line = 0; line < 12; line++) say(line % 4 === 3 ? "host-1" : "host-2", `${line}`);
    expect(texts(await readAt("host-3", { last: 3 }))).toEqual(["9", "10", "11"]);
    const items = (await logs.get("host-2")?.read(JOB.job_id, { last: 2 })) ?? [];
    expect(texts({ items })).toEqual(["9", "10"]);
  });

  test("is the same at each of them, in chronological order", async () => {
    const { say, readAt } = await threeNodes();
    say("host-1", "asked for");
    say("host-2", "phase PULLING");
    say("host-2", "phase UNPACKING");
    say("host-1", "replica is READY");
    say("host-3", "taken up again");
    const all = texts(await readAt("host-1"));
    expect(all).toEqual([
      "asked for",
      "phase PULLING",
      "phase UNPACKING",
      "replica is READY",
      "taken up again",
    ]);
    expect(texts(await readAt("host-2"))).toEqual(all);
    expect(texts(await readAt("host-3"))).toEqual(all);
  });

  test("continues after the last line that was read", async () => {
    const { say, readAt } = await threeNodes();
    say("host-1", "asked for");
    say("host-2", "phase PULLING");
    const { items, read_to } = await readAt("host-1");
    say("host-3", "taken up again");
    for (const after of [read_to, String(items.at(-1)?.sequence)]) {
      expect(texts(await readAt("host-1", { after }))).toEqual(["taken up again"]);
    }
  });

  test("continues after each node's last line, even when that node's clock is behind", async () => {
    const { say, readAt } = await threeNodes();
    say("host-1", "asked for");
    say("host-2", "phase PULLING");
    const page = await readAt("host-3", { limit: 1 });
    expect(texts(page)).toEqual(["asked for"]);
    const { read_to: after } = await readAt("host-3", { after: page.read_to }, ["host-3"]);
    now -= 60_000;
    say("host-3", "replica is READY");
    now += 60_000;
    expect(texts(await readAt("host-1", { after }))).toEqual(["replica is READY"]);
  });

  test("continues with the lines of a node that did not respond before", async () => {
    const { say, readAt } = await threeNodes();
    say("host-2", "phase PULLING");
    say("host-1", "replica is READY");
    const { read_to: after } = await readAt("host-1", {}, ["host-2"]);
    expect(texts(await readAt("host-1", { after }))).toEqual(["phase PULLING"]);
    expect(texts(await readAt("host-1", { after: "a=b&%" }))).toHaveLength(2);
  });

  test("names nodes that do not respond, and can return the lines of one node", async () => {
    const { say, readAt } = await threeNodes();
    say("host-1", "asked for");
    say("host-2", "phase PULLING");
    const page = await readAt("host-1", {}, ["host-2"]);
    expect(texts(page)).toEqual(["asked for"]);
    expect(page.unanswered).toEqual([{ node_id: "host-2", reason: "host-2 cannot be reached" }]);
    expect(texts(await readAt("host-1", { node: "host-2" }))).toEqual(["phase PULLING"]);
  });

  test("keeps the workers' lines in order even if the second one's clock is behind", async () => {
    const { logs, say, readAt } = await threeNodes();
    say("host-2", "phase PULLING");
    const taken = now;
    now -= 60_000;
    logs.get("host-3")?.startAt(JOB.job_id, taken);
    say("host-3", "taken up again");
    expect(texts(await readAt("host-1"))).toEqual(["phase PULLING", "taken up again"]);
  });
});

test("another node serves a request for more lines than one response holds", async () => {
  const jobLog = await aLog();
  jobLog.append("job-1", "info", "phase PULLING");
  let respond: (from: string, body: Uint8Array) => Promise<Uint8Array> = () =>
    Promise.reject(new Error("nobody listens"));
  const deps = {
    members: { findPeer: (id: string) => id, findNode: (id: string) => id },
    transport: {
      handle: (_protocol: string, handler: typeof respond) => void (respond = handler),
      request: (_peer: string, _protocol: string, body: Uint8Array) => respond("host-1", body),
    },
  } as never as Parameters<typeof createJobRpc>[0];
  serveJobRpc({ ...deps, jobLog, records: {} as never, getCredentials: () => undefined });
  const lines = await createJobRpc(deps).jobLog("host-2", "job-1", { limit: 100_000 });
  expect(lines.map(({ message }) => message)).toEqual(["phase PULLING"]);
});

test("the log keeps only its newest lines, and says so", async () => {
  const log = await aLog();
  for (let line = 1; line <= LIMITS.jobLogLines + 3; line++) log.append("job-2", "info", `${line}`);
  const kept = await log.read("job-2");
  expect(kept).toHaveLength(LIMITS.jobLogLines);
  expect(kept[0]).toMatchObject({
    level: "warn",
    message: expect.stringContaining("is gone") as string,
  });
  expect(kept[1]?.message).toBe("5");
});

describe("a node's log lines of a job whose record another node has deleted", () => {
  const record = (id: string, version: number, value?: JobRecord) => ({
    owner: CLUSTER,
    kind: "job" as const,
    id,
    version,
    ...(value === undefined ? {} : { value }),
  });

  async function twoJobs() {
    const catalog = await openMemoryCatalog();
    opened.push(catalog);
    const log = createJobLog(catalog, hub, clock, quiet);
    for (const id of ["job-1", "job-10"]) {
      await catalog.merge([record(id, 1, aJob({ job_id: id }))]);
      for (const line of ["one", "two"]) log.append(id, "info", line);
    }
    await log.flush();
    return { catalog, log };
  }

  const kept = async (catalog: OpenedCatalog) => {
    const rows: string[] = [];
    for await (const [row] of catalog.table("job-log").range()) rows.push(row.split("/")[0] ?? "");
    return rows;
  };

  test("are deleted, and those of other jobs are not", async () => {
    const { catalog, log } = await twoJobs();
    await log.dropForgotten();
    await catalog.merge([record("job-1", 2)]);
    await log.dropForgotten();
    await log.dropForgotten();
    expect(await kept(catalog)).toEqual(["job-10", "job-10"]);
    log.append("job-1", "info", "said too late");
    await log.dropForgotten();
    await log.dropForgotten();
    expect(await kept(catalog)).toEqual(["job-10", "job-10"]);
  });

  test("are deleted when the record was deleted while this node was down", async () => {
    const { catalog } = await twoJobs();
    await catalog.merge([record("job-10", 2)]);
    const next = createJobLog(catalog, hub, clock, quiet);
    await next.dropForgotten();
    await next.dropForgotten();
    expect(await kept(catalog)).toEqual(["job-1", "job-1"]);
  });

  test("are kept when the record arrives after the first line", async () => {
    const { catalog, log } = await twoJobs();
    log.append("job-2", "info", "early");
    await log.flush();
    await log.dropForgotten();
    await catalog.merge([record("job-2", 1, aJob({ job_id: "job-2" }))]);
    await log.dropForgotten();
    expect(await kept(catalog)).toContain("job-2");
  });
});

test("a job's log continues after the catalog could not be read for its first line", async () => {
  const catalog = await openMemoryCatalog();
  opened.push(catalog);
  const table = catalog.table("job-log");
  vi.spyOn(catalog, "table").mockReturnValue(table);
  vi.spyOn(table, "range").mockImplementationOnce(() => {
    throw new AppError("catalog_unavailable");
  });
  const jobLog = createJobLog(catalog, hub, clock, quiet);
  jobLog.startAt(JOB.job_id, now);
  await jobLog.flush();
  jobLog.append(JOB.job_id, "info", "continued");
  expect(texts({ items: await jobLog.read(JOB.job_id) })).toEqual(["continued"]);
});

test("a job's line does not wait for the backlog of another job", async () => {
  const catalog = await openMemoryCatalog();
  opened.push(catalog);
  const stored: string[] = [];
  const publish = (_type: string, jobId: string) => stored.push(jobId);
  const jobLog = createJobLog(catalog, { publish } as never, clock, quiet);
  for (let line = 0; line < 100; line++) jobLog.append("job-1", "info", "y");
  jobLog.append("job-2", "info", "phase PULLING");
  expect(await jobLog.read("job-2")).toHaveLength(1);
  expect(stored.length).toBeLessThan(10);
  await jobLog.flush();
  expect(stored).toHaveLength(101);
});

test.each([
  ["before", ["early"]],
  ["after", ["early", "late"]],
])("a line from %s its job's end survives a power cut", async (_when, messages) => {
  const database = memoryDatabase();
  const open = () =>
    openCatalog({
      dir: "unused",
      log: recordedLog(),
      clock,
      openDatabase: () => Promise.resolve(database),
    });
  const catalog = await open();
  const jobLog = createJobLog(catalog, hub, clock, quiet);
  jobLog.append("job-1", "info", "early");
  // Another node has ended the job, so its record arrives without a flush.
  const value = aJob({ job_id: "job-1", status: "READY" });
  await catalog.merge([{ owner: CLUSTER, kind: "job", id: "job-1", version: 1, value }], {
    sync: false,
  });
  for (const message of messages.slice(1)) jobLog.append("job-1", "info", message);
  await jobLog.flush();
  await catalog.close();
  await database.crash();
  const reopened = await open();
  opened.push(reopened);
  const items = await createJobLog(reopened, hub, clock, quiet).read("job-1");
  expect(texts({ items })).toEqual(messages);
});
