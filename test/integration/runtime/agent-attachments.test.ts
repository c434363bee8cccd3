/** Attachments in the real agent, which runs here as an ordinary program and gets ever new hosts. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { Duplex } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { realRandom } from "../../../src/system/random.ts";
import { AgentClient } from "../../../src/runtime/agent/agent-client.ts";
import { AgentConnection } from "../../../src/runtime/agent/agent-connection.ts";
import type { GuestAttachment } from "../../../src/domain/index.ts";
import { Dice } from "../../support/dice.ts";
import { SANITIZER_ENV, underTest } from "../../support/native.ts";
import { realClock } from "../../support/real-clock.ts";
import { SEED } from "../../support/seed.ts";

const [KEY, OTHER_KEY] = ["a".repeat(32), "b".repeat(32)];

/** @returns a function that replaces the agent's host, as a restart of the daemon does */
function startAgent(): () => Promise<AgentClient> {
  const agent = spawn(underTest.agent, [], {
    env: SANITIZER_ENV,
    stdio: ["ignore", "inherit", "pipe", "pipe"],
  });
  let report = "";
  agent.stderr?.on("data", (bytes: Buffer) => (report += bytes.toString()));
  let channel: Duplex | undefined;
  onTestFinished(() => {
    channel?.destroy();
    agent.kill();
    expect(report).toBe("");
  });
  const port = agent.stdio[3] as unknown as Duplex;
  port.on("data", (bytes: Buffer) => channel?.push(bytes)).on("error", () => undefined);
  return () => {
    channel?.destroy();
    channel = new Duplex({
      read: () => undefined,
      write: (bytes, _, done) => void port.write(bytes, done),
    });
    const deps = { clock: realClock, random: realRandom, onLog: () => undefined };
    return AgentClient.of(new AgentConnection(channel, deps));
  };
}

const start = (guest: AgentClient, ...argv: string[]) =>
  guest.start({
    argv,
    env: [],
    user: `${process.getuid?.()}:${process.getgid?.()}`,
    workingDir: "/",
    hasInput: true,
    attachmentKey: KEY,
  });

async function readToEnd({ events }: GuestAttachment) {
  let text = "";
  for (;;) {
    const next = await events.next();
    if (next.done === true) return { text, code: next.value.code };
    if (next.value.from !== "input") text += Buffer.from(next.value.bytes).toString();
  }
}

test(`both outputs have all input once, over new connections and hosts, with seed ${SEED}`, async () => {
  const [dice, replaceHost] = [new Dice(SEED), startAgent()];
  const input = randomBytes(12_000_000);
  const output = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] };
  let guest = await replaceHost();
  await start(guest, "tee", "/dev/stderr");
  let [position, connections] = [0, 0];
  for (let hasEnded = false; !hasEnded; connections++) {
    if (dice.below(2) === 0) guest = await replaceHost();
    const attachment = (await guest.reattach(KEY, position))!;
    expect(attachment.position).toBe(position);
    void attachment.write(input.subarray(attachment.inputTaken));
    attachment.endInput();
    for (const limit = position + dice.below(1_500_000); position < limit && !hasEnded;) {
      const next = await attachment.events.next();
      if (next.done === true) hasEnded = true;
      else if (next.value.from !== "input") {
        output[next.value.from].push(next.value.bytes);
        attachment.confirm((position += next.value.bytes.length));
      }
    }
    // The daemon may not have noticed that the earlier connection is lost.
    if (dice.below(2) === 0) attachment.events.leave();
  }
  expect(Object.values(output).map((parts) => Buffer.concat(parts).equals(input))).toEqual([
    true,
    true,
  ]);
  expect(connections).toBeGreaterThan(10);
});

test("a key starts one command, whose end is kept until its client leaves", async () => {
  const replaceHost = startAgent();
  await (
    await start(await replaceHost(), "sh", "-c", "echo hello; exit 3")
  ).ended;
  const guest = await replaceHost();
  const interrupted = { meta: { reason: "interrupted" } };
  await expect(start(guest, "true")).rejects.toMatchObject(interrupted);
  await expect(guest.reattach(KEY, 1)).rejects.toThrow("earlier state");
  expect(await readToEnd((await guest.reattach(KEY, 0))!)).toEqual({ text: "hello\n", code: 3 });
  const last = (await guest.reattach(KEY, 4))!;
  expect(await readToEnd(last)).toEqual({ text: "o\n", code: 3 });
  await last.release();
  await expect(guest.reattach(KEY, 6)).rejects.toThrow("has dropped");
  await expect(start(guest, "true")).rejects.toMatchObject(interrupted);
  expect(await guest.reattach(OTHER_KEY, 0)).toBeUndefined();
});

test("the key of a start that has failed stays unknown", async () => {
  const guest = await startAgent()();
  await expect(start(guest, "no-such-program")).rejects.toThrow("not found");
  expect(await guest.reattach(KEY, 0)).toBeUndefined();
});

test("a connection that another has replaced fails, and reports no exit", async () => {
  const guest = await startAgent()();
  const first = await (await start(guest, "cat")).attach(KEY);
  await guest.reattach(KEY, 0);
  await expect(readToEnd(first)).rejects.toThrow("was lost");
});

test("two attachments and a plain reader get the same output", async () => {
  const process = await start(await startAgent()(), "cat");
  const [first, second] = [await process.attach(KEY), await process.attach(OTHER_KEY)];
  const plain = { ...first, events: process.output() };
  await second.write(Buffer.from("from the second"));
  second.endInput();
  for (const reader of [first, second, plain])
    expect(await readToEnd(reader)).toEqual({ text: "from the second", code: 0 });
});
