/** The files of a command's log, and the reader that the API puts on them. */
import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LogReader } from "../../../src/daemon/http/v1/log-reader.ts";
import {
  CommandLog,
  branchCommandLog,
  readGuestPosition,
} from "../../../src/runtime/agent/command-log.ts";
import { readCommandLog, readLogPage } from "../../../src/runtime/agent/log-files.ts";
import type { LogOrigin, LogSegment } from "../../../src/domain/index.ts";
import { writeFile } from "node:fs/promises";

const MIB = 2 ** 20;
let dir: string;
let log: CommandLog;
let reader: LogReader;

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), "tc-log-"));
  log = await CommandLog.open(dir);
  reader = new LogReader({
    clock: { sleep: async () => undefined },
    readPage: (page) => readLogPage(dir, page),
    defaultMs: 0,
    withKernel: false,
    notesGaps: true,
  });
});
afterEach(async () => {
  await log.close();
  rmSync(dir, { recursive: true, force: true });
});

const toLines = (count: number) =>
  Array.from({ length: count }, (_, index) => `${String(index).padStart(99, "-")}\n`).join("");
const measureFiles = () =>
  readdirSync(dir)
    .filter((name) => name.includes("."))
    .reduce((sum, name) => sum + statSync(join(dir, name)).size, 0);

async function write(text: string, source: LogOrigin["source"] = "stdout"): Promise<void> {
  for (let at = 0; at < text.length; at += 16_384)
    await log.append(log.guestEnd, Buffer.from(text.slice(at, at + 16_384)), { source, atMs: 1 });
}

async function reopen(): Promise<void> {
  await log.close();
  log = await CommandLog.open(dir);
}

async function collect(pages: AsyncIterable<LogSegment[]>): Promise<LogSegment[]> {
  const all = [];
  for await (const page of pages) all.push(page);
  return all.flat();
}

const toText = (segments: LogSegment[]) =>
  Buffer.concat(segments.map(({ bytes }) => bytes)).toString();

async function read(lines?: number): Promise<LogSegment[]> {
  const tail = await readCommandLog(dir);
  const from = lines === undefined ? 0 : await reader.findLastLines(tail, lines);
  return collect(reader.readStored(tail, (await reader.findStart(tail, from)).start));
}

test.each([1_000, 50_000, 4 * MIB])(
  "a log of %i bytes keeps its last whole lines, also under the next daemon",
  async (size) => {
    log.limit(size);
    await reopen();
    let growth = 0;
    log.onGrowth = (bytes) => (growth += bytes);
    const text = toLines(Math.ceil(size / 60) + 500);
    await write(text);
    const kept = toText(await read());
    expect(text.endsWith(`\n${kept}`)).toBe(true);
    expect(kept.length).toBeGreaterThan(0.6 * size);
    expect(measureFiles()).toBeLessThanOrEqual(size);
    expect(growth).toBe(measureFiles());
  },
);

test("output without line breaks is bounded too", async () => {
  log.limit(MIB);
  await write("x".repeat(3 * MIB));
  expect(measureFiles()).toBeLessThanOrEqual(MIB);
});

test("a log without a size keeps 64 MiB, and a reader learns what is gone", async () => {
  const text = toLines(100_000);
  for (let turn = 0; turn < 6; turn++) await write(text);
  expect(await reader.findStart(await readCommandLog(dir), 0)).toEqual({
    start: 0,
    droppedBytes: 0,
  });
  await write(text);
  expect(measureFiles()).toBeLessThanOrEqual(64 * MIB);
  const tail = await readCommandLog(dir);
  const { start, droppedBytes } = await reader.findStart(tail, 0);
  expect([Math.round(start / MIB), droppedBytes]).toEqual([16, start]);
  // Neither the last lines nor later output are missing.
  expect((await reader.findStart(tail, await reader.findLastLines(tail, 10))).droppedBytes).toBe(0);
  expect((await reader.findStart(tail, 0, 2)).droppedBytes).toBe(0);
});

test("a reader is told where the log has dropped output during the read", async () => {
  log.limit(8 * MIB);
  await write(toLines(70_000));
  const pages = reader.readStored(await readCommandLog(dir), 0);
  await pages.next();
  await write(toLines(20_000));
  expect(toText(await collect(pages))).toMatch(
    /^\ntemplatecenter: \d+ bytes of output are missing/,
  );
});

test("the last lines are counted across pages, without the kernel's", async () => {
  log.limit(5 * MIB);
  const text = toLines(50_000);
  await write(text);
  await write("kernel: a warning\n", "kernel");
  expect((await readCommandLog(dir)).bytes.length).toBeLessThan(3 * MIB);
  for (const count of [0, 1, 45_000, 60_000])
    expect(toText(await read(count)) === text.slice(Math.max(0, text.length - 100 * count))).toBe(
      true,
    );
});

test("each byte keeps its time when the marks are denser than a page", async () => {
  const times = Array.from({ length: 100_000 }, (_, index) => index);
  await writeFile(join(dir, "command-7.log"), "x".repeat(times.length));
  await writeFile(
    join(dir, "command-7.marks"),
    times.map((at) => `\n${at} stderr ${at};`).join(""),
  );
  expect((await readCommandLog(dir)).hasEarlier).toBe(true);
  expect((await read()).map(({ atMs }) => atMs).join() === times.join()).toBe(true);
});

test("a slow follower gets from the disk what its queue had no room for", async () => {
  log.limit(64 * MIB);
  await write("stored\n");
  log.onPart((part) => reader.add(part));
  await read();
  const text = toLines(180_000);
  await write(text);
  expect(toText(await collect(reader.readNew())) === text).toBe(true);
});

test("a log that is removed during a read fails the read", async () => {
  log.limit(8 * MIB);
  await write(toLines(30_000));
  const tail = await readCommandLog(dir);
  rmSync(dir, { recursive: true });
  await expect(collect(reader.readStored(tail, 0))).rejects.toThrow("was removed");
});

test("a gap in the guest's output is named once, and a new connection repeats nothing", async () => {
  await write("a\n");
  for (let turn = 0; turn < 2; turn++) {
    await log.append(500, Buffer.from("b\n"), { source: "stdout", atMs: 1 });
    await reopen();
  }
  const text = Buffer.from((await readCommandLog(dir)).bytes).toString();
  expect(text).toBe("a\n\ntemplatecenter: 498 bytes of output are missing here\nb\n");
  expect(log.guestEnd).toBe(502);
});

test("marks of bytes that a power cut has lost do not apply to later output", async () => {
  await write("kept\nlost\n");
  await write("lost\n", "kernel");
  truncateSync(join(dir, "command-0.log"), 5);
  await reopen();
  await write("after the power cut\n");
  expect(toText(await read())).toBe("kept\nafter the power cut\n");
});

test("a guest from a snapshot continues the log, and the original stays as it is", async () => {
  const readText = async (folder: string) =>
    Buffer.from((await readCommandLog(folder)).bytes).toString();
  await write("before\n");
  const guestPosition = await readGuestPosition(dir);
  await write("abandoned\n");
  const next = mkdtempSync(join(dir, "next-"));
  await branchCommandLog(dir, next, { notice: "back", atMs: 2, guestPosition });
  await write("late\n");
  const continued = await CommandLog.open(next);
  // A restored guest sends all output that it still has.
  await continued.append(0, Buffer.from("before\nagain\n"), { source: "stdout", atMs: 3 });
  await continued.close();
  expect(await readText(next)).toBe("before\nabandoned\n\ntemplatecenter: back\nagain\n");
  expect(await readGuestPosition(next)).toBe("before\nagain\n".length);
  expect(await readText(dir)).toBe("before\nabandoned\nlate\n");
});

test("a log that cannot be continued fails the rollback, which would otherwise lose the log", async () => {
  await write("before\n");
  const branch = { notice: "back", atMs: 2, guestPosition: 0 };
  await expect(branchCommandLog(dir, join(dir, "missing"), branch)).rejects.toThrow("ENOENT");
  expect(toText(await read())).toBe("before\n");
});
