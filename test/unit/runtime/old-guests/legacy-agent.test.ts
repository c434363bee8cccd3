import { Duplex } from "node:stream";
import { describe, expect, test } from "vitest";
import {
  restoreMessage,
  syncWithoutConnection,
  syncMessage,
} from "../../../../src/runtime/old-guests/legacy-agent.ts";
import { agentVersion } from "../../../../src/runtime/guest/guest-agent.ts";
import { isAgentListening } from "../../../../src/runtime/qemu/agent-channel.ts";
import { SYNC_TIMEOUT_MS } from "../../../../src/runtime/vm/guests/guest-sync.ts";
import { realClock } from "../../../support/real-clock.ts";
import { canSync } from "../../../../src/runtime/old-guests/agent-versions.ts";

const random = { bytes: (length: number) => new Uint8Array(length).fill(7), uuid: () => "" };
/** A clock on which time passes only when the test says so. */
function stillClock() {
  const due: { readonly ms: number; readonly call: () => void }[] = [];
  const after = (ms: number, call: () => void) => {
    due.push({ ms, call });
    return { cancel: () => undefined };
  };
  return { clock: { ...realClock, after }, pass: () => due.forEach(({ call }) => call()), due };
}

/** A guest whose agent answers a message with the pieces returned by `says`. */
function guest(says: (message: Buffer) => readonly (Buffer | string)[], port = "guest on") {
  const agent = new Duplex({
    read: () => undefined,
    write(message: Buffer, _encoding, done) {
      for (const piece of says(message)) agent.push(piece);
      done();
    },
  });
  const tree = `dev: virtserialport\n name = "templatecenter.agent"\n port 1, ${port}, host on\n`;
  const vm = {
    isAgentListening: () => isAgentListening({ monitor: () => Promise.resolve(tree) }),
    connectAgent: () => Promise.reject(new Error("the VM is gone")),
  };
  const { signal } = new AbortController();
  const about = { vm, agentVersion: agentVersion(), agent, random, signal };
  return about;
}
const sync = (on: Parameters<typeof syncWithoutConnection>[0]) =>
  syncWithoutConnection(on, SYNC_TIMEOUT_MS);
const answer = (message: Buffer) => message.subarray(16, 20);

describe("asking a guest to flush", () => {
  test("succeeds when its agent returns the token, whatever comes before it", async () => {
    const on = guest((message) => ["k", answer(message).subarray(0, 1), answer(message), "r"]);
    expect(await sync({ ...on, clock: realClock })).toBe("");
    const inPieces = guest((message) => [...answer(message)].map((byte) => Buffer.from([byte])));
    expect(await sync({ ...inPieces, clock: realClock })).toBe("");
  });

  test("fails after the timeout", async () => {
    const { clock, pass, due } = stillClock();
    const on = guest(() => ["k", Buffer.from([0x81, 0x82, 0x83, 0x84])]);
    const asked = sync({ ...on, clock });
    await expect.poll(() => due.map(({ ms }) => ms)).toEqual([SYNC_TIMEOUT_MS]);
    pass();
    expect(await asked).toBe("the guest did not flush within 20 s");
  });

  test("is skipped when the agent is too old, has ended or cannot be reached", async () => {
    const on = { ...guest(() => []), clock: realClock };
    expect(await sync({ ...on, agentVersion: "1.0.0+dda2426e" })).toMatch(/1\.0\.0.* cannot/);
    expect(await sync({ ...on, agentVersion: "" })).toMatch(/cannot flush/);
    const gone = { ...guest(() => [], "guest off"), clock: realClock };
    expect(await sync(gone)).toBe("the guest's agent is not running");
    const nobody = { ...guest(() => []), agent: undefined, clock: realClock };
    expect(await sync(nobody)).toMatch(/^the guest's agent could not be reached/);
    const ended = guest(() => {
      ended.agent.destroy();
      return [];
    });
    expect(await sync({ ...ended, clock: realClock })).toMatch(/connection .* was closed/);
  });

  test("ends when the caller aborts", async () => {
    const abort = new AbortController();
    const on = guest(() => {
      abort.abort(new Error("no longer wanted"));
      return [];
    });
    const asked = sync({ ...on, clock: realClock, signal: abort.signal });
    await expect(asked).rejects.toThrow("no longer wanted");
  });
});

describe("the message that asks for a flush", () => {
  test("has the length of the restore message, and older agents refuse it", () => {
    const { message } = syncMessage(new Uint8Array(4));
    expect(message.length).toBe(restoreMessage(0, new Uint8Array(64)).length);
    // These are neither a valid time nor a valid number of bits.
    expect(message.readBigInt64LE(8)).toBe(-1n);
    expect(message.readInt32LE(16)).toBeLessThan(0);
  });

  test("has an answer that shares no byte with other messages", () => {
    for (const token of [new Uint8Array(4), Buffer.from("krkr")]) {
      expect([...syncMessage(token).response].every((byte) => byte >= 0x80)).toBe(true);
    }
  });

  test("is supported from version 1.1 on", () => {
    const versions = ["1.1.0+a", "1.10.2+a", "2.0.0", "1.0.9+a", "0.9.0", "none", "reference-1"];
    expect(versions.map(canSync)).toEqual([true, true, true, false, false, false, false]);
  });
});
