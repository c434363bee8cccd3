/** The guest's agent, running here as an ordinary program, and the host's end of the link to it. */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync, renameSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { buffer } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { afterAll, afterEach, describe, expect, test } from "vitest";
import { realRandom } from "../../../src/system/random.ts";
import { freeBuffer } from "../../../src/system/free-buffer.ts";
import { REQUEST, texts, type Part } from "../../../src/runtime/agent/frames.ts";
import {
  AgentConnection,
  type AgentConnectionDeps,
  IS_MAIN,
} from "../../../src/runtime/agent/agent-connection.ts";
import type { GuestStream } from "../../../src/runtime/agent/guest-stream.ts";
import { AgentClient } from "../../../src/runtime/agent/agent-client.ts";
import { CommandLog } from "../../../src/runtime/agent/command-log.ts";
import { flushLog } from "../../../src/runtime/agent/log-flush.ts";
import { SANITIZER_ENV, underTest } from "../../support/native.ts";
import { realClock } from "../../support/real-clock.ts";
import { waitFor } from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-agent-"));
afterAll(() => rmSync(dir, { recursive: true }));
const agents: ChildProcess[] = [];
/** What agents and their workers write to stderr, as sanitizers do. */
const reports: string[] = [];
afterEach(() => {
  for (const agent of agents.splice(0)) agent.kill();
  expect(reports.splice(0).join("")).toBe("");
});

async function openLink(onLog: AgentConnectionDeps["onLog"] = () => undefined) {
  const agent = spawn(underTest.agent, [], {
    env: SANITIZER_ENV,
    stdio: ["ignore", "inherit", "pipe", "pipe"],
  });
  agent.stderr?.on("data", (bytes: Buffer) => reports.push(bytes.toString()));
  agents.push(agent);
  const channel = agent.stdio[3] as unknown as Duplex;
  const link = new AgentConnection(channel, { clock: realClock, random: realRandom, onLog });
  expect(await link.ready).toEqual([]);
  return link;
}

const INPUT = 1;
const TERMINAL = 2;
const run = (
  link: AgentConnection,
  words: string[],
  flags = 0,
  env: string[] = [],
): GuestStream => {
  const numbers = [flags, process.getuid?.() ?? 0, process.getgid?.() ?? 0, 80, 24, 0];
  const payload: Part[] = [...numbers, dir, ...texts(words), ...texts([...env, "PATH=/bin"])];
  return link.open(REQUEST.start, ...payload);
};
const textOf = async (stream: GuestStream) => {
  const { bytes, end } = await stream.collect();
  return { text: bytes.toString(), ...end };
};

describe("a process", () => {
  test("has its words, environment and folder, and tells how it ended", async () => {
    const link = await openLink();
    const script = 'echo "$0 $1 $NAME $(pwd)"; exit 7';
    const found = await textOf(run(link, ["sh", "-c", script, "a b", "ü"], 0, ["NAME=it's"]));
    expect(found).toEqual({ text: `a b ü it's ${dir}\n`, code: 7, signal: 0, error: 0 });
    expect(await textOf(run(link, ["sh", "-c", "kill -9 $$"]))).toMatchObject({ signal: 9 });
    const missing = run(link, ["nothing"]);
    await expect(missing.started).rejects.toMatchObject({ errno: 2, step: 2 });
  });

  test("gets its input whole, also the bytes that begin a session", async () => {
    const link = await openLink();
    const mark = Buffer.from("\x9c\x1b\xe4agent\x8f\x02\xd7link\xf3", "latin1");
    const input = Buffer.concat([randomBytes(3_000_000), mark, mark, randomBytes(100_000)]);
    const sum = run(link, ["sha256sum"], INPUT);
    expect(await sum.write(input)).toBe(true);
    sum.endInput();
    const digest = createHash("sha256").update(input).digest("hex");
    expect((await textOf(sum)).text).toBe(`${digest}  -\n`);
  });

  test("gets input that its sender overwrites as soon as the write has resolved", async () => {
    const sum = run(await openLink(), ["sha256sum"], INPUT);
    const digest = createHash("sha256");
    const part = Buffer.alloc(10_001);
    for (let count = 0; count < 300; count++) {
      digest.update(part.fill(count));
      await sum.write(part);
    }
    sum.endInput();
    expect((await textOf(sum)).text).toBe(`${digest.digest("hex")}  -\n`);
  });

  test("can have a terminal, whose size changes", async () => {
    const link = await openLink();
    const shell = run(link, ["sh", "-c", "stty size; read line; stty size; tty"], TERMINAL);
    await shell.started;
    shell.control(REQUEST.resize, 132, 43);
    await shell.write(Buffer.from("go\n"));
    const { text } = await textOf(shell);
    expect(text).toMatch(/(24 80|43 132)\r\n(.*\r\n)?43 132\r\n\/dev\/pts\/\d+\r\n/);
  });

  test("stops when its reader is slow, while others go on", async () => {
    const link = await openLink();
    const slow = run(link, ["sh", "-c", "head -c 5000000 /dev/zero; echo done >&2"]);
    const output = slow.output();
    await output.next();
    const others = Array.from({ length: 50 }, (_, n) =>
      textOf(run(link, ["sh", "-c", `head -c 200000 /dev/zero | tr '\\0' ${n % 10}`])),
    );
    for (const [n, { text, code }] of (await Promise.all(others)).entries()) {
      expect([text === String(n % 10).repeat(200_000), code]).toEqual([true, 0]);
    }
    const found = { output: 0, errors: 0 };
    for (let next = await output.next(); next.done !== true; next = await output.next()) {
      found[next.value.from] += next.value.bytes.length;
    }
    expect(found.output).toBeGreaterThan(4_900_000);
    expect(found.errors).toBe("done\n".length);
  });

  test("keeps its errors when its output fills the reader's window", async () => {
    const mark = join(dir, "both-written");
    // The process waits for its input, because the output of an ended one takes another way.
    const script = 'echo first; echo second >&2; : >"$0"; cat';
    const stream = run(await openLink(), ["sh", "-c", script, mark], INPUT);
    await expect.poll(() => existsSync(mark)).toBe(true);
    const found = { output: "", errors: "" };
    for await (const { from, bytes } of stream.output(4)) {
      found[from] += bytes.toString();
      stream.endInput();
    }
    expect(found).toEqual({ output: "first\n", errors: "second\n" });
  });
});

describe("after the exit of a process", () => {
  test.each([0, TERMINAL])("the output of its tee arrives (flags %i)", async (flags) => {
    // A terminal hangs up on the programs that its command leaves behind.
    const script = "trap '' HUP; exec > >(sleep 0.2; tee /dev/null) 2>&1; echo PASSED; exit 3";
    const { text, code } = await textOf(run(await openLink(), ["bash", "-c", script], flags));
    expect([text.trim(), code]).toEqual(["PASSED", 3]);
  });

  test("a slow reader loses nothing, and programs in the background hold up no end", async () => {
    const link = await openLink();
    const start = (script: string) => run(link, ["sh", "-c", script], INPUT);
    const unread = start("head -c 3000000 /dev/zero &");
    // These programs end with the agent. Their commands' ends show that the time to read on is up.
    const silent = start("exec 3<&0; cat <&3 & exit 4");
    const endless = start("yes & echo last >&2");
    let errors = "";
    for await (const { from, bytes } of endless.output()) {
      if (from === "errors") errors += bytes.toString();
      await realClock.sleep(1);
    }
    expect([errors, (await silent.over)?.code]).toEqual(["last\n", 4]);
    expect((await unread.collect()).bytes.length).toBe(3_000_000);
  });
});

describe("files and ports", () => {
  const OPEN_FOR_WRITING = 1;
  test("a file is written and read with the same bytes", async () => {
    const link = await openLink();
    const path = join(dir, "ä file");
    const bytes = randomBytes(2_000_000);
    const ids = [process.getuid?.() ?? 0, process.getgid?.() ?? 0];
    const written = link.open(REQUEST.open, OPEN_FOR_WRITING, 0o640, ...ids, 0n, path);
    await written.write(bytes);
    written.endInput();
    expect((await written.collect()).end.error).toBe(0);
    const read = link.open(REQUEST.open, 0, 0, 0, 0, 1_000_000n, path);
    expect(Number((await read.started).readBigInt64LE(0))).toBe(bytes.length);
    expect((await read.collect()).bytes.equals(bytes.subarray(1_000_000))).toBe(true);
    const missing = link.open(REQUEST.open, 0, 0, 0, 0, 0n, `${path}-`);
    await expect(missing.started).rejects.toMatchObject({ errno: 2 });
  });

  test("hundreds of files that are read at once all arrive whole", async () => {
    const link = await openLink();
    const path = join(dir, "shared file");
    const bytes = randomBytes(100_000);
    writeFileSync(path, bytes);
    const files = Array.from({ length: 400 }, () => link.open(REQUEST.open, 0, 0, 0, 0, 0n, path));
    await Promise.all(files.map(({ started }) => started));
    const copies = await Promise.all(files.map((file) => file.collect()));
    expect(copies.filter((copy) => !copy.bytes.equals(bytes))).toHaveLength(0);
  });

  test("a command runs while endless files are read", async () => {
    const link = await openLink();
    const endless = Array.from({ length: 8 }, () =>
      link.open(REQUEST.open, 0, 0, 0, 0, 0n, "/dev/zero"),
    );
    const readAll = async (file: GuestStream) => {
      for await (const { bytes } of file.output()) freeBuffer(bytes);
    };
    const reading = Promise.allSettled(endless.map(readAll));
    await expect
      .poll(() => endless.every(({ isBulk }) => isBulk), { timeout: scaled(20_000) })
      .toBe(true);
    expect((await textOf(run(link, ["echo", "between"]))).text).toBe("between\n");
    for (const file of endless) file.drop();
    await reading;
  });

  test("folders are made, listed and removed", async () => {
    const link = await openLink();
    const work = async (what: string, path: string, number = 0, ...rest: string[]) => {
      const stream = link.open(REQUEST.fileWork, what.charCodeAt(0), number, 0, 0, path, ...rest);
      const { bytes, end } = await stream.collect();
      return { bytes, code: end.code };
    };
    const folder = join(dir, "a/b/c");
    expect((await work("f", folder, 0o755)).code).toBe(0);
    expect((await work("f", folder, 0o755)).code).toBe(17);
    writeFileSync(join(folder, "one"), "1");
    const { bytes, code } = await work("l", join(dir, "a"), 9);
    expect(code).toBe(0);
    expect(bytes.toString()).toContain("b/c/one\0");
    expect((await work("r", join(dir, "a"))).code).toBe(0);
    expect((await work("l", join(dir, "a"), 1)).code).toBe(2);
  });

  test("an operation without a path fails as for a missing file", async () => {
    const link = await openLink();
    for (const operation of Buffer.from("delfmco")) {
      for (const rest of [[], [0o755, 0, 0, ""]]) {
        const { end } = await link.open(REQUEST.fileWork, operation, ...rest).collect();
        expect(end, String.fromCharCode(operation)).toMatchObject({ code: 2, signal: 0 });
      }
    }
  });

  test("a folder is watched", async () => {
    const link = await openLink();
    const watching = link.open(REQUEST.watch, dir);
    const output = watching.output();
    const first = output.next();
    await expect
      .poll(() => {
        writeFileSync(join(dir, "watched"), String(Math.random()));
        return Promise.race([first.then(() => true), realClock.sleep(50).then(() => false)]);
      })
      .toBe(true);
    const { value } = (await first) as { value: { bytes: Buffer } };
    expect(value.bytes.toString("latin1")).toContain("watched\0");
  });

  test("a local port is reached, and a closed one refuses", async () => {
    const link = await openLink();
    const server = createServer((socket) => socket.end("hello"));
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const { port } = server.address() as { port: number };
    expect((await textOf(link.open(REQUEST.dial, port, 4))).text).toBe("hello");
    await new Promise((done) => server.close(done));
    await expect(link.open(REQUEST.dial, port, 4).started).rejects.toMatchObject({ errno: 111 });
  });

  test("a port that reads late gets all of its input", async () => {
    const link = await openLink();
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const stream = link.open(REQUEST.dial, (server.address() as { port: number }).port, 4);
    const [[socket]] = await Promise.all([once(server, "connection"), stream.started]);
    server.close();
    const bytes = randomBytes(20_000_000);
    const writing = stream.write(bytes).then(() => stream.endInput());
    // Each of these round trips lets the host send more, until all buffers on the way are full.
    for (let turn = 0; turn < 100; turn++) await link.clockOffset();
    expect((await buffer(socket as Duplex)).equals(bytes)).toBe(true);
    await writing;
  });

  test("a closed port is waited for while a command that has just started runs", async () => {
    const guest = await AgentClient.of(await openLink());
    const server = createServer((socket) => socket.end("hello"));
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const { port } = server.address() as { port: number };
    await new Promise((done) => server.close(done));
    const command = { argv: ["cat"], env: [], user: "", workingDir: "/", hasInput: true };
    const starting = await guest.start(command);
    const connecting = guest.connect(port);
    // The agent responds in order, so each of these requests lets it refuse one address first.
    for (let turn = 0; turn < 6; turn++) await guest.stat("/");
    await new Promise<void>((done) => server.listen(port, "127.0.0.1", done));
    expect(String((await (await connecting).output().next()).value)).toBe("hello");
    await new Promise((done) => server.close(done));
    starting.endInput();
    await starting.ended;
    await expect(guest.connect(port)).rejects.toMatchObject({ code: "port_closed" });
  });
});

describe("input that is being sent", () => {
  test("fails with the link, also while its source is silent", async () => {
    const link = await openLink();
    const guest = await AgentClient.of(link);
    async function* slow() {
      yield Buffer.from("first");
      link.close();
      await setImmediate();
      yield Buffer.from("second");
    }
    const user = `${process.getuid?.()}:${process.getgid?.()}`;
    await expect(guest.write(join(dir, "cut"), slow(), { user })).rejects.toMatchObject({
      code: "sandbox_unavailable",
    });
  });

  test("leaves no process waiting when its source fails", async () => {
    const reader = run(await openLink(), ["cat"], INPUT);
    const pid = (await reader.started).readUInt32LE(0);
    function* broken() {
      yield Buffer.from("first");
      throw new Error("cut off");
    }
    expect(existsSync(`/proc/${pid}`)).toBe(true);
    await expect(reader.feed(broken(), reader.collect())).rejects.toThrow("cut off");
    await expect.poll(() => existsSync(`/proc/${pid}`)).toBe(false);
  });
});

test("the log of the main command comes in order, and the agent ends with it", async () => {
  let log = "";
  const link = await openLink((position, bytes) => {
    expect(position).toBe(log.length);
    log += bytes.toString("latin1");
  });
  const IS_MAIN = 4;
  const script = "i=0; while [ $i -lt 20000 ]; do i=$((i+1)); echo line $i; done; exit 3";
  const main = run(link, ["sh", "-c", script], IS_MAIN);
  expect((await main.collect()).end).toMatchObject({ code: 3 });
  const lines = Array.from({ length: 20_000 }, (_, n) => `line ${n + 1}\n`);
  expect(log).toBe(lines.join(""));
  await expect.poll(() => link.isOpen).toBe(false);
});

test.each([1, 60_000])("a flush fetches the %i bytes that a command has written", async (size) => {
  const folder = mkdtempSync(join(dir, "log-"));
  const log = await CommandLog.open(folder);
  const link = await openLink(log.append.bind(log));
  // The command stops the agent, so that the output is still in the pipe at the flush.
  const script = `read go; kill -STOP $PPID; head -c ${size} /dev/zero; : >${folder}/done; read end`;
  const command = run(link, ["sh", "-c", script], IS_MAIN | INPUT);
  await command.started;
  void command.write(Buffer.from("\n"));
  await waitFor(() => existsSync(join(folder, "done")));
  const flushed = flushLog(link, log);
  agents.at(-1)!.kill("SIGCONT");
  await flushed;
  expect(log.end).toBe(size);
  await log.close();
});

test("a watch fails instead of dropping changes", async () => {
  const [watched, full] = [mkdtempSync(join(dir, "watched")), mkdtempSync(join(dir, "full"))];
  for (let name = 0; name < 10_100; name++) writeFileSync(join(full, String(name)), "");
  const { folders } = await AgentClient.of(await openLink());
  const changes = (await folders.watch(watched, { recursive: true, failsOnLoss: true })).changes();
  renameSync(full, join(watched, "full"));
  const readAll = async () => {
    while ((await changes.next()).done !== true);
  };
  await expect(readAll()).rejects.toThrow("faster than its watch was read");
});
