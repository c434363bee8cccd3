/** Numbered bytes pass both ways through each client, while seeded faults interrupt them. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Client } from "../../src/client/library/index.ts";
import { buildExecutable } from "../support/build.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { Dice } from "../support/dice.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { type FaultyProxy, REFUSALS, startFaultyProxy } from "./setup/faulty-proxy.ts";
import { connectMcp } from "./setup/mcp-client.ts";

/** Notes each start, and copies its input to both outputs. */
const ECHO = "echo >> /starts; busybox tee /dev/stderr; exit 7";
/** MCP gives a command no input, and keeps 16 KiB of its output. */
const COUNT = `until [ -e /done ] || [ "$n" = 3000 ]; do echo $((n += 1)); sleep 0.1; done; echo $n >&2; exit 7`;

const dice = new Dice(SEED);
const user = new DockerUser();
let daemon: TestDaemon;
let proxy: FaultyProxy;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  proxy = await startFaultyProxy(daemon);
  await user.open(daemon);
  await user.follow(proxy);
  await user.docker(`run -d --name box ${BOX} sleep 3000`);
});
afterAll(async () => {
  await user.close();
  proxy.close();
  await daemon.remove();
});

interface Echo {
  readonly output: { stdout: string; stderr: string };
  readonly exitCode: Promise<unknown>;
  write(text: string): void;
  end(): void;
}

function followChild(child: ChildProcessWithoutNullStreams): Echo {
  onTestFinished(() => void child.kill("SIGKILL"));
  const output = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const)
    child[name].on("data", (bytes: Buffer) => (output[name] += bytes.toString()));
  // An early exit is reported with the output.
  child.stdin.on("error", () => undefined);
  const exitCode = once(child, "close").then(([code]: unknown[]) => code);
  return {
    output,
    exitCode,
    write: (text) => child.stdin.write(text),
    end: () => child.stdin.end(),
  };
}

async function startLibraryEcho(id: string): Promise<Echo> {
  const client = new Client({ server: proxy.url, token: user.token });
  const output = { stdout: "", stderr: "" };
  const command = await (
    await client.getSandbox(id)
  ).spawn(ECHO, {
    stdin: true,
    onStdout: (bytes) => (output.stdout += Buffer.from(bytes).toString()),
    onStderr: (bytes) => (output.stderr += Buffer.from(bytes).toString()),
  });
  const exitCode = command.wait().then((result) => result.exitCode, String);
  return {
    output,
    exitCode,
    write: (text) => void command.write(text),
    end: () => void command.endInput(),
  };
}

async function startEchoes(id: string): Promise<Record<string, Echo>> {
  const main = await buildExecutable();
  const exec = (name: string) => ["exec", "-i", name, "sh", "-c", ECHO];
  const own = (...flags: string[]) =>
    followChild(spawn(process.execPath, [main, ...flags, ...exec(id)]));
  return {
    "the local command line": own("--data-dir", daemon.dataDir),
    "the remote command line": own("--server", proxy.url, "--token", user.token),
    docker: followChild(spawn("docker", exec("box"), { env: { ...process.env, ...user.env } })),
    "the library": await startLibraryEcho(id),
  };
}

/** Compares in place of `expect`, whose difference of megabytes would take minutes. */
function findDifference(text: string, wanted: string): string | undefined {
  if (wanted.startsWith(text)) return undefined;
  let at = 0;
  while (text[at] === wanted[at]) at++;
  return `at byte ${at}: ${text.slice(Math.max(0, at - 20), at + 300)}`;
}

const toLines = (from: number, count: number, width = 0): string =>
  Array.from({ length: count }, (_, at) => `${String(from + at).padStart(width, "0")}\n`).join("");

test(
  `no client loses or repeats a byte, with seed ${SEED}`,
  { timeout: scaled(300_000) },
  async () => {
    const id = String((await user.call("GET", "/sandboxes/box"))["sandbox_id"]);
    const mcp = await connectMcp(
      daemon,
      "--server",
      proxy.url,
      "--token",
      user.token,
      "--image",
      BOX,
    );
    const box = await mcp.call("create_sandbox", { cpus: 1, memory: "160m" });
    const change = async (action: string) => {
      for (const one of [id, String(box["sandbox_id"])])
        await daemon
          .cli(["sandbox", action, one])
          .then((result) => expect(result).toMatchObject({ code: 0 }));
    };
    const restart = async (how: "kill" | "stop") => {
      await daemon[how]();
      await daemon.start();
    };
    const refuse = () => proxy.refusals.push(...dice.shuffled(Object.values(REFUSALS)));
    const faults = [
      () => restart("kill"),
      () => restart("stop"),
      () => change("pause").then(() => change("resume")),
      () =>
        change("pause")
          .then(() => restart("kill"))
          .then(() => change("resume")),
      () => Promise.resolve(refuse()),
    ];
    // The cuts draw from their own dice, because their number depends on the machine's speed.
    const cuts = dice.fork();
    proxy.cut = ({ length }) =>
      cuts.below(1_000_000) < 20_000 + length ? cuts.below(length) : undefined;
    refuse();
    const { process_id } = await mcp.run(box, COUNT, { background: true });
    const echoes = Object.entries(await startEchoes(id));

    let sent = "";
    const send = (lines: number): void => {
      const text = toLines(sent.length / 8, lines, 7);
      sent += text;
      for (const [, echo] of echoes) echo.write(text);
    };
    const awaitOutput = async (bytes: number): Promise<void> => {
      for (const [name, { output }] of echoes) {
        const findWrong = () =>
          findDifference(output.stdout, sent) ?? findDifference(output.stderr, sent);
        const hasArrived = () => Math.min(output.stdout.length, output.stderr.length) >= bytes;
        await waitFor(`the output of ${name}`, () => hasArrived() || findWrong(), 60_000);
        expect(findWrong(), name).toBeUndefined();
      }
    };
    for (const fault of dice.shuffled(faults)) {
      // Each client is connected again, and has bytes under way when the fault comes.
      send(1);
      await awaitOutput(sent.length);
      send(20_000 + dice.below(60_000));
      await fault();
    }
    for (const [, echo] of echoes) echo.end();
    await awaitOutput(sent.length);
    for (const [name, { exitCode, output }] of echoes)
      expect([await exitCode, output.stdout.length, output.stderr.length], name).toEqual([
        7,
        sent.length,
        sent.length,
      ]);
    expect(await user.docker("exec box busybox wc -l /starts")).toBe(`${echoes.length} /starts`);

    await mcp.sh(box, "echo > /done");
    const counted = await mcp.call("read_output", { ...box, process_id, wait_s: 50 });
    const stdout = toLines(1, Number(counted["stderr"]));
    expect(counted).toEqual({
      running: false,
      exit_code: 7,
      stdout,
      stderr: expect.stringMatching(/^\d+\n$/) as string,
    });
    expect(proxy.counts.cut).toBeGreaterThan(5);
    expect(proxy.counts.refused).toBeGreaterThan(2);
  },
);
