import { Duplex } from "node:stream";
import { describe, expect, test } from "vitest";
import { Qmp } from "../../../../src/runtime/qemu/qmp.ts";
import { realClock } from "../../../support/real-clock.ts";

type Command = { execute: string; arguments: Record<string, unknown>; id: number };

/** The other end of a control channel. It receives whole commands and can send any bytes. */
function fakeQemu() {
  const commands: Command[] = [];
  const channel = new Duplex({
    read() {
      // The test pushes the data.
    },
    write(bytes: Buffer, _encoding, done) {
      for (const line of bytes.toString().trim().split("\n")) {
        commands.push(JSON.parse(line) as Command);
      }
      done();
    },
  });
  const say = (message: unknown) => channel.push(`${JSON.stringify(message)}\r\n`);
  return { commands, channel, say, qmp: new Qmp(channel, realClock) };
}

describe("the QMP client", () => {
  test("matches answers to their commands in any order", async () => {
    const { qmp, commands, say } = fakeQemu();
    const first = qmp.execute("query-status");
    const second = qmp.execute("stop", { now: true });
    await expect.poll(() => commands.length).toBe(2);
    expect(commands[1]).toEqual({ execute: "stop", arguments: { now: true }, id: 2 });
    say({ return: "second", id: 2 });
    say({ return: { running: true }, id: 1 });
    expect(await first).toEqual({ running: true });
    expect(await second).toBe("second");
  });

  test("fails at once on a channel that was closed before", async () => {
    const { channel } = fakeQemu();
    await new Promise((closed) => channel.destroy().once("close", closed));
    await expect(new Qmp(channel, realClock).execute("stop")).rejects.toThrow("was closed");
  });

  test("reads messages that arrive in pieces or together", async () => {
    const { qmp, channel } = fakeQemu();
    const answer = qmp.execute("a");
    const event = qmp.waitFor(({ event }) => event === "RESUME");
    const text =
      '{"QMP": {"version": {}}}\r\n{"event": "STOP"}\r\n' +
      '{"event": "RESUME", "data": {"é": 1}, ' +
      '"timestamp": {"seconds": 12, "microseconds": 500}}\r\n{"return": "ü", "id": 1}\r\n';
    for (const byte of Buffer.from(text)) channel.push(Buffer.from([byte]));
    expect(await event).toEqual({ event: "RESUME", data: { é: 1 }, at: 12_000.5 });
    expect(await answer).toBe("ü");
  });

  test("passes on QEMU's own error for a refused command", async () => {
    const { qmp, say } = fakeQemu();
    const refused = qmp.execute("cont");
    say({ error: { class: "GenericError", desc: "the guest is gone" }, id: 1 });
    await expect(refused).rejects.toMatchObject({
      code: "driver_unavailable",
      message: "QEMU refused cont",
      cause: { message: "the guest is gone" },
    });
  });

  test("fails pending and later commands when the channel ends", async () => {
    const { qmp, channel } = fakeQemu();
    const waits = [qmp.execute("a"), qmp.waitFor(() => true)];
    channel.push(null);
    for (const wait of waits) await expect(wait).rejects.toMatchObject({ message: /has ended/ });
    await expect(qmp.execute("b")).rejects.toMatchObject({ message: /has ended/ });
  });

  test("closes the channel when it receives something other than QMP", async () => {
    const { qmp, channel } = fakeQemu();
    const waits = qmp.execute("a");
    channel.push("hello\r\n");
    await expect(waits).rejects.toMatchObject({ message: /has ended/ });
    expect(channel.destroyed).toBe(true);
  });

  test("stops waiting after the timeout", async () => {
    const { qmp } = fakeQemu();
    const keepAlive = setInterval(() => undefined, 1_000);
    await expect(qmp.execute("a", {}, { timeoutMs: 10 })).rejects.toMatchObject({
      message: "QEMU did not respond to a within 10 ms",
    });
    clearInterval(keepAlive);
  });

  test("stops waiting when the caller aborts", async () => {
    const { qmp, say } = fakeQemu();
    const abort = new AbortController();
    const waits = qmp.execute("a", {}, { signal: abort.signal });
    abort.abort(new Error("no longer wanted"));
    await expect(waits).rejects.toThrow("no longer wanted");
    say({ return: "late", id: 1 });
    const next = qmp.execute("b");
    say({ return: "next", id: 2 });
    expect(await next).toBe("next");
  });
});
