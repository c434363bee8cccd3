/** Records a history into real files, with a clock that the test moves. */
import { appendFile, mkdtemp, readdir, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { HistoryLog } from "../../../../../src/daemon/control/history/history-log.ts";
import {
  HistoryRecorder,
  NODE_SUBJECT,
  projectSubject,
  sandboxSubject,
} from "../../../../../src/daemon/control/history/recorder.ts";
import {
  MAX_MEASURED_PER_ROUND,
  SandboxSampler,
} from "../../../../../src/daemon/control/history/sandbox-sampler.ts";
import { realHistoryFiles } from "../../../../../src/daemon/host/effects/history-files.ts";
import {
  HISTORY_SPANS,
  stepStart,
  type HistoryRange,
  type SandboxInfo,
} from "../../../../../src/domain/index.ts";
import { aSandbox } from "../../../../support/fake-http-service.ts";
import { realClock, recordingLog, type LogRecord } from "../../../../support/http-app.ts";

const MIB = 1024 ** 2;
const START = Date.UTC(2026, 0, 1, 10, 0, 5);
let dir: string;
let now: number;
let sandboxes: SandboxInfo[];
let measured: string[];
let logs: LogRecord[];
let hostCpus: number;
let sampler: SandboxSampler;

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-history-"));
  [now, sandboxes, measured, logs, hostCpus] = [START, [], [], [], 1];
});
afterEach(() => rm(dir, { recursive: true, force: true }));

function open(): HistoryRecorder {
  const clock = { ...realClock, now: () => now, monotonic: () => now };
  const measure = async (id: string) => {
    measured.push(id);
    return { cpuMs: (now - START) / 4, memoryBytes: 10 * MIB, diskBytes: MIB };
  };
  sampler = new SandboxSampler({ driver: { measure }, clock });
  return new HistoryRecorder({
    history: new HistoryLog(realHistoryFiles, join(dir, "history")),
    sampler,
    listSandboxes: () => sandboxes,
    measureHost: async () => ({
      cpus_used: hostCpus,
      cpus_total: 4,
      memory_used_bytes: 100,
      memory_total_bytes: 400,
      disk_used_bytes: null,
      disk_total_bytes: null,
    }),
    clock,
    log: recordingLog(logs),
  });
}

async function run(recorder: HistoryRecorder, rounds: number, stepMs = 30_000): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    await recorder.round();
    now += stepMs;
  }
}

const read = (recorder: HistoryRecorder, subject: string, range: HistoryRange) =>
  recorder.read(subject, range, stepStart(now / 1_000, HISTORY_SPANS[range].stepS));

const start = (count: number, project?: string): SandboxInfo[] =>
  Array.from({ length: count }, (_, index) =>
    aSandbox({ sandbox_id: `sb-${project}-${index}`, project, cpu_count: 2, memory_mib: 256 }),
  );

test("an hour has a point every 30 s, and a day the means of 10 minutes", async () => {
  const recorder = open();
  await run(recorder, 10);
  hostCpus = 3;
  await run(recorder, 250);
  const hour = await read(recorder, NODE_SUBJECT, "hour");
  expect(hour).toHaveLength(121);
  const day = await read(recorder, NODE_SUBJECT, "day");
  expect(day.map(({ cpus_used }) => cpus_used)).toEqual([2, ...Array<number>(13).fill(3)]);
});

test("the history survives a kill and a cut line, and shows the time between as a gap", async () => {
  await run(open(), 30);
  const [, hourFile = ""] = (await readdir(join(dir, "history"))).sort();
  await appendFile(join(dir, "history", hourFile), "\nnode\t[17672");
  now += 20 * 60_000;
  const next = open();
  await run(next, 2);
  const hour = await read(next, NODE_SUBJECT, "hour");
  expect(hour).toHaveLength(33);
  expect((hour[30]?.at ?? 0) - (hour[29]?.at ?? 0)).toBe(20 * 60 + 30);
  expect((await read(next, NODE_SUBJECT, "day"))[1]).toMatchObject({ cpus_used: 1 });
});

test("a project has the sum of its own sandboxes, and zero while it has none", async () => {
  const recorder = open();
  await run(recorder, 10);
  sandboxes = [...start(3, "acme"), ...start(2, "other")];
  await run(recorder, 10);
  const hour = await read(recorder, projectSubject("acme"), "hour");
  expect(hour[0]).toMatchObject({ sandboxes: 0, memory_used_bytes: 0 });
  expect(hour.at(-1)).toMatchObject({
    sandboxes: 3,
    cpus_used: 0.75,
    cpus_total: 6,
    memory_used_bytes: 30 * MIB,
    memory_total_bytes: 768 * MIB,
  });
  expect((await read(recorder, projectSubject("acme"), "day"))[0]?.sandboxes).toBe(1.5);
});

test("a sandbox does not get the history of an earlier one with its id", async () => {
  const recorder = open();
  sandboxes = [aSandbox()];
  await run(recorder, 4);
  const again = aSandbox({ created_at: new Date(now).toISOString() });
  sandboxes = [again];
  await run(recorder, 2);
  expect(await read(recorder, sandboxSubject(again), "hour")).toHaveLength(3);
  expect(await read(recorder, sandboxSubject(aSandbox()), "hour")).toHaveLength(4);
});

test("of thousands of sandboxes a round measures a few, in turn, and watched ones always", async () => {
  const recorder = open();
  sandboxes = start(3_000, "acme");
  sampler.watch("sb-acme-2999");
  await run(recorder, 5);
  expect(measured).toHaveLength(5 * MAX_MEASURED_PER_ROUND);
  expect(measured.filter((id) => id === "sb-acme-2999")).toHaveLength(5);
  expect(new Set(measured).size).toBe(measured.length - 4);
  const last = (await read(recorder, projectSubject("acme"), "hour")).at(-1);
  expect(last).toMatchObject({ sandboxes: 3_000, memory_used_bytes: 30_000 * MIB });
});

test("sleeping sandboxes use no memory, and leave their turns to those that are awake", async () => {
  const recorder = open();
  const asleep_since = new Date(now).toISOString();
  sandboxes = start(42, "acme").map((one, index) => (index < 40 ? { ...one, asleep_since } : one));
  await run(recorder, 10);
  expect(measured.filter((id) => id === "sb-acme-41")).toHaveLength(8);
  const last = (await read(recorder, projectSubject("acme"), "hour")).at(-1);
  expect(last).toMatchObject({ sandboxes: 42, memory_used_bytes: 20 * MIB });
});

test("neither time nor readers make the files grow beyond two hours and two days", async () => {
  const recorder = open();
  await run(recorder, 100, 3_600_000);
  const names = await readdir(join(dir, "history"));
  expect(names).toHaveLength(4);
  await recorder.latest();
  const newest = async () => (await readdir(join(dir, "history"))).sort().at(-1) ?? "";
  const size = async () => (await stat(join(dir, "history", await newest()))).size;
  const before = await size();
  await run(recorder, 10, 2_000);
  expect(await size()).toBe(before);
});

test("a folder that cannot be written is logged once, and the current use is still known", async () => {
  await rm(dir, { recursive: true });
  const recorder = open();
  await run(recorder, 3);
  expect(logs.map(({ message }) => message)).toEqual(["the history could not be written"]);
  expect(await recorder.latest()).toMatchObject({ cpus_total: 4 });
});
