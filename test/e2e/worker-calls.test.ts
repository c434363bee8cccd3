/** A worker writes long output to the client's connection, without the main thread. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { getTokens } from "../support/e2b-node.ts";
import { EnvdCalls, collectEvents } from "../support/envd-calls.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

const PRELOAD = fileURLToPath(new URL("./setup/note-calls.mjs", import.meta.url));
const dir = mkdtempSync(join(tmpdir(), "tc-calls-"));
const CALLS_FILE = join(dir, "calls");

let daemon: TestDaemon;
let template_id: string;
let envd: EnvdCalls;

async function run(request: Row): Promise<void> {
  const response = await daemon.request("POST", "/v1/sandboxes", { template_id, ...request });
  expect(response).toMatchObject({ status: 201 });
}

beforeAll(async () => {
  const env = { CALLS_FILE, NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}` };
  ({ daemon, templateId: template_id } = await startWebDaemon([], { env }));
  await run({ sandbox_id: "kept" });
});
beforeEach(async () => {
  if (!daemon.isRunning) await daemon.start();
  envd = new EnvdCalls(daemon.url, await getTokens(daemon, "kept"));
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true });
});

const forgetCalls = () => writeFileSync(CALLS_FILE, "");

/** Lists the calls that name the sandbox, and those of guests, processes and callbacks. */
const listCalls = (id: string): string[] =>
  readFileSync(CALLS_FILE, "utf8")
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as { method: string; subject: string })
    .filter(({ subject }) => [id, "object"].includes(subject))
    .map(({ method }) => method);

const untilLent = () =>
  waitFor("the worker to write", () => listCalls("kept").includes("writeEvents"));

const toStart = (script: string) => ({ process: { cmd: "/bin/sh", args: ["-c", script] } });
const DRIP = "for i in $(seq 20); do echo $i; sleep 0.1; done";

const readOutput = (events: readonly Row[], source: string): string =>
  events
    .map(({ data }) => Buffer.from((data as Record<string, string>)?.[source] ?? "", "base64"))
    .join("");

test("a main command runs in a folder that the image lacks, and its sandbox ends with it", async () => {
  const main = { command: ["/bin/sh", "-c", "pwd"], working_dir: "/new/folder" };
  await run({ sandbox_id: "short", idle: true, main, delete_when: "stopped" });
  const started = await fetch(`${daemon.url}/v1/sandboxes/short/main`, { method: "POST" });
  expect(await started.text()).toContain(Buffer.from("/new/folder\n").toString("base64"));
  const ended = await daemon.get("/v1/sandboxes/short/wait?deleted=true&timeout_s=600");
  expect(ended).toMatchObject({ status: "DELETED", end: { exit_code: 0 } });
});

test("the worker writes the long output of an envd command, in order and with its end", async () => {
  forgetCalls();
  const script = `${DRIP}; seq 21 100000; echo last >&2; exit 3`;
  const events = await collectEvents(envd.stream("process.Process/Start", [toStart(script)]));
  const numbers = Array.from({ length: 100_000 }, (_, at) => `${at + 1}\n`).join("");
  expect(readOutput(events, "stdout") === numbers).toBe(true);
  expect(readOutput(events, "stderr")).toBe("last\n");
  expect(events.at(-1)).toMatchObject({ end: { exitCode: 3 } });
  await untilLent();
});

test("the worker keeps a terminal's stream alive, until a pause ends it with an error", async () => {
  forgetCalls();
  const wanted = {
    ...toStart(`${DRIP}; echo last; sleep 600`),
    pty: { size: { cols: 80, rows: 24 } },
  };
  const stream = envd.stream("process.Process/Start", [wanted], { "keepalive-ping-interval": "1" });
  const events: Row[] = [];
  while (!readOutput(events, "pty").includes("last") || !("keepalive" in (events.at(-1) ?? {})))
    events.push((await stream.next()).value?.["event"] as Row);
  await untilLent();
  await daemon.request("POST", "/v1/sandboxes/kept/pause", {});
  let last: Row | undefined;
  for await (last of stream);
  expect(last).toHaveProperty("error.code");
  await daemon.request("POST", "/v1/sandboxes/kept/resume", {});
});

test("the daemon's stop ends a stream that a worker writes with the reason", async () => {
  forgetCalls();
  const stream = envd.stream("process.Process/Start", [toStart(`${DRIP}; sleep 600`)]);
  await stream.next();
  await untilLent();
  // Later parts would make the stop depend on whether it meets a write.
  const events: Row[] = [];
  while (!readOutput(events, "stdout").endsWith("20\n"))
    events.push((await stream.next()).value?.["event"] as Row);
  daemon.signal("SIGTERM");
  expect((await stream.next()).value).toEqual({
    error: { code: "unavailable", message: "the daemon is stopping" },
  });
  await daemon.exited;
});
