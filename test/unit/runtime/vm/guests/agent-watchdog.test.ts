/** An agent that stops responding: the real program, suspended by a signal. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { AGENT } from "../../../../../scripts/lib/native.mjs";
import { realRandom } from "../../../../../src/system/random.ts";
import { REQUEST } from "../../../../../src/runtime/agent/frames.ts";
import { AgentConnections } from "../../../../../src/runtime/vm/guests/agent-connections.ts";
import { writeVmRecord } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import { recordingLog } from "../../../../support/source-ports.ts";
import { steppedClock } from "../../../../support/stepped-clock.ts";
import { createQueues } from "../../../../support/work.ts";

const NOTE = "its guest has not responded for over 30 s";
const IMAGE_NOTE = "its guest waits for parts of its image";

/** Outside of a guest an agent ends with its channel, so each channel gets a new agent. */
async function connect() {
  const dir = mkdtempSync(join(tmpdir(), "tc-watchdog-"));
  const versions = { guest_image_version: "", agent_version: "1.2.0+a", kernel_version: "" };
  const machine = { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] };
  await writeVmRecord(dir, {
    process: { pid: 1, startTicks: "1" },
    sandbox: { sandboxId: "one", templateId: "tpl", pid: 1, ports: {}, timings: {} },
    origin: { ...machine, diskBytes: 1, rootfsPath: "none", versions: { ...versions, extra: {} } },
  });
  const programs: ReturnType<typeof spawn>[] = [];
  const state = {
    isFrozen: false,
    isBusy: false,
    isDiskFull: false,
    awaitsImage: false,
    cause: "",
  };
  const freeze = (isFrozen: boolean) => {
    state.isFrozen = isFrozen;
    for (const program of programs) program.kill(isFrozen ? "SIGSTOP" : "SIGCONT");
  };
  const openChannel = async () => {
    const program = spawn(AGENT, [], { stdio: ["ignore", "inherit", "inherit", "pipe"] });
    programs.push(program);
    await once(program, "spawn");
    freeze(state.isFrozen);
    return program.stdio[3] as unknown as Duplex;
  };
  const clock = steppedClock();
  const isBusy = () => state.isBusy;
  const deps = {
    clock,
    random: realRandom,
    log: recordingLog(),
    queues: createQueues(clock),
    isBusy,
    isDiskFull: () => state.isDiskFull,
    diskNote: () => (state.awaitsImage ? IMAGE_NOTE + state.cause : undefined),
    openChannel,
  };
  const agents = new AgentConnections(() => dir, deps);
  onTestFinished(async () => {
    await agents.closeAll();
    for (const program of programs) program.kill("SIGKILL");
    rmSync(dir, { recursive: true });
  });
  const { connection } = await agents.get("one");
  /** Stands for a command that writes nothing. */
  const openSilentStream = async () => {
    const stream = connection.open(REQUEST.watch, dir);
    await stream.started;
    return stream;
  };
  /** Lets each check run, and lets no response of the agent arrive meanwhile. */
  const advance = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 5_000) {
      clock.advance(5_000);
      await new Promise((resolve) => process.nextTick(resolve));
    }
  };
  return { agents, connection, advance, state, freeze, programs, openSilentStream };
}

test("a silent agent gets a note, and requests fail with it until it responds again", async () => {
  const { agents, advance, freeze, programs, openSilentStream } = await connect();
  const reading = (await openSilentStream()).collect();
  freeze(true);
  await advance(35_000);
  expect(agents.note("one")).toBeUndefined();
  await advance(5_000);
  expect(agents.note("one")).toBe(NOTE);
  const error = { code: "sandbox_unavailable", message: `sandbox one cannot be used: ${NOTE}` };
  await expect(reading).rejects.toMatchObject(error);
  await expect(agents.guest("one")).rejects.toMatchObject(error);
  await expect.poll(() => programs.length).toBe(2);
  freeze(false);
  await expect.poll(() => agents.note("one")).toBeUndefined();
  expect(await (await agents.guest("one")).stat("/")).toMatchObject({ type: "folder" });
});

test("a stream may be silent for as long as its agent responds", async () => {
  const { agents, connection, advance, openSilentStream } = await connect();
  await openSilentStream();
  for (let round = 0; round < 10; round++) {
    const before = connection.receivedBytes;
    await advance(10_000);
    await expect.poll(() => connection.receivedBytes, { interval: 1 }).toBeGreaterThan(before);
  }
  expect([agents.note("one"), connection.isOpen]).toEqual([undefined, true]);
});

test("an agent is not suspected while nobody waits for it, or during an operation", async () => {
  const { agents, connection, advance, state, freeze } = await connect();
  freeze(true);
  await advance(600_000);
  connection.open(REQUEST.clock);
  state.isBusy = true;
  await advance(600_000);
  expect([agents.note("one"), connection.isOpen]).toEqual([undefined, true]);
});

test("an agent is not suspected while its node keeps it frozen", async () => {
  const { agents, connection, advance, freeze } = await connect();
  freeze(true);
  connection.open(REQUEST.clock);
  for (let round = 0; round < 10; round++) {
    await advance(10_000);
    agents.excuseSilence("one");
  }
  expect([agents.note("one"), connection.isOpen]).toEqual([undefined, true]);
});

test("requests to an agent that waits for its image fail with that reason", async () => {
  const { agents, advance, state, freeze, programs, openSilentStream } = await connect();
  const reading = (await openSilentStream()).collect();
  state.awaitsImage = true;
  // While only a command waits for the image, the agent takes requests.
  expect(await (await agents.guest("one")).stat("/")).toMatchObject({ type: "folder" });
  freeze(true);
  await advance(45_000);
  await expect(reading).rejects.toThrow(`sandbox one cannot be used: ${IMAGE_NOTE}`);
  await expect(agents.guest("one")).rejects.toThrow(IMAGE_NOTE);
  await expect.poll(() => programs.length).toBe(2);
  freeze(false);
  await expect.poll(() => agents.note("one")).toBeUndefined();
});

test("on a full disk, new requests fail at once and waiting requests in time, with that reason", async () => {
  const { agents, advance, state, openSilentStream } = await connect();
  const reading = (await openSilentStream()).collect();
  state.isDiskFull = true;
  await expect(agents.guest("one")).rejects.toThrow("the host's disk is full");
  await advance(40_000);
  await expect(reading).rejects.toThrow("the host's disk is full");
  state.isDiskFull = false;
  await expect.poll(() => agents.note("one")).toBeUndefined();
});

test("a request beside a responding agent ends after a minute without the image", async () => {
  const { connection, advance, state, openSilentStream } = await connect();
  const reading = (await openSilentStream()).collect();
  reading.catch(() => undefined);
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 10_000) {
      const before = connection.receivedBytes;
      await advance(10_000);
      await expect.poll(() => connection.receivedBytes, { interval: 1 }).toBeGreaterThan(before);
    }
  };
  state.awaitsImage = true;
  await pass(120_000);
  state.cause = ": its only copy is damaged";
  await pass(60_000);
  await advance(5_000);
  await expect(reading).rejects.toThrow(IMAGE_NOTE + state.cause);
});
