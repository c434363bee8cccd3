/** The host's end of the link, against an agent that somebody has replaced. */
import { Duplex } from "node:stream";
import { expect, test } from "vitest";
import {
  SessionReader,
  REQUEST,
  MARK,
  RESPONSE,
  encode,
} from "../../../../src/runtime/agent/frames.ts";
import { AgentConnection } from "../../../../src/runtime/agent/agent-connection.ts";
import { describeErrno } from "../../../../src/runtime/agent/errors.ts";
import { createReseed } from "../../../../src/runtime/agent/identity.ts";
import { realClock } from "../../../support/real-clock.ts";
import { steppedClock } from "../../../support/stepped-clock.ts";

const SESSION = Buffer.alloc(8, 7);
const random = { bytes: (length: number) => new Uint8Array(length).fill(7), uuid: () => "" };
const frame = (type: number, stream: number, payload: Buffer): Buffer =>
  Buffer.concat([encode(payload.length, type, stream), payload]);
const WELCOME = [
  MARK,
  frame(RESPONSE.welcome, 0, SESSION),
  frame(RESPONSE.listed, 0, Buffer.alloc(0)),
];

/** Opens a link on which the guest then says these bytes. */
async function linkTo(...said: readonly Buffer[]) {
  const guest = new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });
  const link = new AgentConnection(guest, { clock: realClock, random, onLog: () => undefined });
  // Remains of the time before the restore.
  guest.push(
    Buffer.concat([Buffer.alloc(3, 1), MARK, frame(RESPONSE.welcome, 0, Buffer.alloc(8))]),
  );
  guest.push(Buffer.concat(WELCOME));
  await link.ready;
  const stream = link.open(REQUEST.start, 0);
  const output = stream.output();
  const first = output.next();
  for (const bytes of said) guest.push(bytes);
  return { link, first };
}

test("frames that arrive in single bytes are read", async () => {
  const whole = frame(RESPONSE.output, 1, Buffer.from("hello"));
  const { first } = await linkTo(...[...whole].map((byte) => Buffer.from([byte])));
  expect(await first).toMatchObject({ value: { from: "output", bytes: Buffer.from("hello") } });
});

test("frames are read wherever they are split, and keep no view of what was received", () => {
  const payloads = [SESSION, Buffer.from("first"), Buffer.alloc(0), Buffer.from("the last one")];
  const whole = Buffer.concat([MARK, ...payloads.map((one) => frame(RESPONSE.welcome, 0, one))]);
  for (let size = 1; size <= whole.length; size++) {
    const reader = new SessionReader(() => true);
    const found: Buffer[] = [];
    for (let from = 0; from < whole.length; from += size) {
      const piece = Buffer.from(whole.subarray(from, from + size));
      for (const { payload } of reader.read(piece)) found.push(Buffer.from(payload));
      piece.fill(0);
    }
    expect(found).toEqual(payloads);
  }
});

/** A link whose guest sends all the output that it has credit for, in frames of 32 KiB. */
async function linkToSender() {
  const credits = new Map<number, number>();
  const guest = new Duplex({
    read: () => undefined,
    write(bytes: Buffer, _encoding, done) {
      const id = bytes.readUInt32LE(8);
      if (bytes.readUInt32LE(4) === REQUEST.credit) {
        credits.set(id, (credits.get(id) ?? 0) + bytes.readUInt32LE(12));
      }
      done();
    },
  });
  const link = new AgentConnection(guest, { clock: realClock, random, onLog: () => undefined });
  guest.push(Buffer.concat(WELCOME));
  await link.ready;
  /** Reads 2 MiB of a new file, and returns what the guest may send beyond that. */
  const download = async () => {
    const stream = link.open(REQUEST.open, "large");
    const output = stream.output();
    const part = frame(RESPONSE.output, stream.id, Buffer.alloc(32_768));
    let next = output.next();
    for (let count = 0; count < 64; count++) {
      guest.emit("data", part);
      await next;
      next = output.next();
    }
    next.catch(() => undefined);
    return { stream, next, unreadKib: (credits.get(stream.id) ?? 0) / 1_024 - 2_048 };
  };
  return { link, guest, download };
}

test("only four bulk transfers of a guest at a time may send more than 256 KiB ahead", async () => {
  const { link, download } = await linkToSender();
  const first = await download();
  const ahead = [first.unreadKib];
  for (let count = 0; count < 4; count++) ahead.push((await download()).unreadKib);
  first.stream.drop();
  ahead.push((await download()).unreadKib);
  expect(ahead.map((kib) => kib > 256)).toEqual([true, true, true, true, false, true]);
  expect(Math.max(...ahead)).toBeLessThanOrEqual(1_024);
  link.close();
});

test("a bulk transfer pauses the channel for a moment, and input ends that", async () => {
  const { link, guest, download } = await linkToSender();
  const { stream } = await download();
  expect([stream.isBulk, guest.isPaused()]).toEqual([true, true]);
  await expect.poll(() => guest.isPaused()).toBe(false);
  await stream.write(Buffer.from("a question"));
  guest.emit("data", frame(RESPONSE.output, stream.id, Buffer.alloc(32_768)));
  expect([stream.isBulk, guest.isPaused()]).toEqual([false, false]);
  link.close();
});

test("parts of a bulk transfer are joined, and arrive although no more follow", async () => {
  const { link, guest, download } = await linkToSender();
  const { stream, next } = await download();
  const parts = ["a", "b", "c"].map((letter) => Buffer.alloc(32_768, letter));
  guest.emit("data", Buffer.concat(parts.map((one) => frame(RESPONSE.output, stream.id, one))));
  const { value } = (await next) as { value: { bytes: Buffer } };
  expect(value.bytes.equals(Buffer.concat(parts))).toBe(true);
  link.close();
});

test("empty and tiny frames that nobody reads do not pile up", async () => {
  const { link, guest } = await linkToSender();
  const stream = link.open(REQUEST.start, 0);
  const output = stream.output();
  const first = output.next();
  const round = [
    frame(RESPONSE.output, stream.id, Buffer.alloc(0)),
    frame(RESPONSE.output, stream.id, Buffer.from("o")),
    frame(RESPONSE.errors, stream.id, Buffer.from("e")),
  ];
  const exit = frame(RESPONSE.exited, stream.id, encode(0, 0));
  guest.push(Buffer.concat([...Array.from({ length: 10_000 }, () => round).flat(), exit]));
  const found = { output: "", errors: "" };
  let parts = 0;
  for (let next = await first; next.done !== true; next = await output.next()) {
    found[next.value.from] += next.value.bytes.toString();
    parts++;
  }
  expect(found).toEqual({ output: "o".repeat(10_000), errors: "e".repeat(10_000) });
  expect(parts).toBeLessThan(300);
});

test.each([
  ["a frame over the limit", encode(2 ** 31, RESPONSE.output, 1)],
  ["more output than was granted", frame(RESPONSE.output, 1, Buffer.alloc(65_000))],
])("%s closes the link, and ends its streams", async (_what, bytes) => {
  const { link, first } = await linkTo(...Array.from({ length: 5 }, () => bytes));
  await first.catch(() => undefined);
  await link.closed;
  expect(link.isOpen).toBe(false);
  expect(() => link.open(REQUEST.start, 0)).toThrow("connection to the sandbox was lost");
});

test("frames of unknown types and streams are ignored", async () => {
  const odd = [frame(999, 1, Buffer.alloc(9)), frame(RESPONSE.exited, 77, Buffer.alloc(0))];
  const { link, first } = await linkTo(...odd, frame(RESPONSE.exited, 1, encode(3, 0)));
  expect(await first).toEqual({ done: true, value: { code: 3, signal: 0, error: 0 } });
  expect(link.isOpen).toBe(true);
});

const IDENTITY = { epochMs: 0, entropy: SESSION, hostName: "one", files: {} };
const RENEWED = frame(RESPONSE.done, 0, encode(0));

test.each([
  { when: "after the handshake", identity: undefined, responses: WELCOME, marks: 2 },
  { when: "after a renewal", identity: IDENTITY, responses: [...WELCOME, RENEWED], marks: 2 },
  { when: "not while a renewal is under way", identity: IDENTITY, responses: WELCOME, marks: 1 },
  { when: "not after another request", isBusy: true, responses: WELCOME, marks: 1 },
])("the mark is repeated $when", async ({ identity, isBusy = false, responses, marks }) => {
  const written: Buffer[] = [];
  const guest = new Duplex({
    read: () => undefined,
    write(bytes: Buffer, _encoding, done) {
      written.push(bytes);
      done();
    },
  });
  const deps = { clock: realClock, random, onLog: () => undefined };
  const connection = new AgentConnection(guest, deps, 0, identity);
  if (isBusy) connection.open(REQUEST.clock);
  guest.push(Buffer.concat(responses));
  await connection.ready;
  expect(written.filter((bytes) => bytes.equals(MARK))).toHaveLength(marks);
});

test.each(["responds", "hangs up"])(
  "an agent that has missed the handshake gets further input until it %s",
  async (end) => {
    const written: Buffer[] = [];
    const guest = new Duplex({
      read: () => undefined,
      write(bytes: Buffer, _encoding, done) {
        written.push(bytes);
        done();
      },
    });
    const clock = steppedClock();
    const connection = new AgentConnection(guest, { clock, random, onLog: () => undefined });
    const ignored = frame(REQUEST.forget, 0, Buffer.alloc(0));
    written.length = 0;
    clock.advance(1_500);
    expect(written).toEqual([ignored, ignored]);

    if (end === "responds") guest.push(Buffer.concat(WELCOME));
    else guest.destroy();
    await connection.ready.catch(() => undefined);
    clock.advance(3_600_000);
    expect(written.slice(2)).toEqual(end === "responds" ? [MARK] : []);
  },
);

test("a request to a sleeping guest wakes it and reaches its next VM, but a probe does not", async () => {
  const written: Buffer[] = [];
  const channel = () =>
    new Duplex({
      read: () => undefined,
      write(bytes: Buffer, _encoding, done) {
        written.push(bytes);
        done();
      },
    });
  const first = channel();
  const link = new AgentConnection(first, { clock: realClock, random, onLog: () => undefined });
  first.push(Buffer.concat(WELCOME));
  await link.ready;
  let uses = 0;
  const file = link.open(REQUEST.open, "before");
  expect([link.unusedMs, await link.holdForSleep(() => uses++)]).toEqual([0, false]);
  file.drop();
  const holding = link.holdForSleep(() => uses++);
  first.push(frame(RESPONSE.time, file.id + 1, Buffer.alloc(16)));
  expect(await holding).toBe(true);
  first.destroy();
  await link.park();
  expect(() => link.probe(() => link.open(REQUEST.open, "probe"))).toThrow("is being paused");
  expect(uses).toBe(0);
  const waiting = link.open(REQUEST.open, "meanwhile");
  expect([uses, Buffer.concat(written).includes("meanwhile")]).toEqual([1, false]);
  link.resume(channel(), () => undefined, IDENTITY);
  expect([waiting.isOver, Buffer.concat(written).includes("meanwhile")]).toEqual([false, true]);
});

test("while programs are held, frames wait behind the entropy that releases them", () => {
  const written: Buffer[] = [];
  const write = (bytes: Buffer, _: unknown, done: () => void) => (written.push(bytes), done());
  const guest = new Duplex({ read: () => undefined, write });
  const link = new AgentConnection(guest, { clock: realClock, random, onLog: () => undefined });
  const takeTypes = () => written.splice(0).map((bytes) => bytes.readUInt32LE(4));
  takeTypes();
  link.holdPrograms(1_000);
  link.open(REQUEST.start, 0);
  expect([takeTypes(), link.backlog]).toEqual([[REQUEST.hold], 16]);
  link.releasePrograms(createReseed(random));
  link.releasePrograms(createReseed(random));
  expect(takeTypes()).toEqual([REQUEST.renew, REQUEST.start]);
});

test.each([
  [26, "it is a running program"],
  [12, "not enough memory"],
  [116, "ESTALE"],
  [117, "the file system is damaged"],
])("the guest's error number %i is told as %j", (errno, text) => {
  expect(describeErrno(errno)).toContain(text);
});
