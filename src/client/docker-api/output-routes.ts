/** Routes for the log and the streams of a container's main command. */
import { once } from "node:events";
import { z } from "zod";
import { type LogEvent, isMainRunning } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { parseDetachKeys } from "../sandboxes/detach-keys.ts";
import { readJsonLines } from "../api/json-lines.ts";
import { type Attachment, relayProcess, resizeTerminal } from "./attachments.ts";
import type { Container } from "./containers.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { DockerError } from "./errors.ts";
import { Exchange, RAW_STREAM } from "./exchange.ts";

interface Line {
  readonly source: "stdout" | "stderr";
  readonly at: string;
  /** One character for each byte. */
  text: string;
  /** False for the rest of a line whose beginning was sent. */
  readonly isNew: boolean;
}

/** Yields the stored lines at once, and then later output. Messages of the kernel are left out. */
async function* readLines(
  { io, client, containers }: Engine,
  { id, params }: Container,
  follow: boolean,
  signal: AbortSignal,
): AsyncGenerator<Line[]> {
  const unfinished = new Map<string, Line>();
  let [lines, next, isLive] = [new Set<Line>(), 0, false];
  for (;;) {
    const response = await client.stream("GET /v1/sandboxes/{id}/log", {
      params,
      query: { events: true, follow },
      signal,
    });
    for await (const { source, at = "", position = 0, bytes = "" } of readJsonLines<
      Partial<LogEvent>
    >(response)) {
      if (source === "stdout" || source === "stderr") {
        const part = Buffer.from(bytes, "base64");
        for (const text of part
          .subarray(Math.max(0, next - position))
          .toString("latin1")
          .match(/[^\n]*\n|[^\n]+/g) ?? []) {
          const begun = unfinished.get(source);
          const line =
            begun !== undefined && lines.has(begun)
              ? begun
              : { source, at, text: "", isNew: begun === undefined };
          line.text += text;
          lines.add(line);
          if (text.endsWith("\n")) unfinished.delete(source);
          else unfinished.set(source, line);
        }
        next = Math.max(next, position + part.length);
      }
      isLive ||= source === undefined;
      if (!isLive) continue;
      yield [...lines];
      lines = new Set();
    }
    // The stream also ends at a pause and at a move.
    const now = follow ? await containers.find(id) : undefined;
    if (now === undefined || !isMainRunning(now.sandbox)) return;
    await io.clock.sleep(1_000, { signal });
  }
}

async function sendLog(
  engine: Engine,
  call: Exchange,
  container: Container,
  follow: boolean,
): Promise<void> {
  const [since = 0, until = Infinity] = [call.time("since"), call.time("until")];
  let tail = /^\d+$/.test(call.text("tail")) ? Number(call.text("tail")) : Infinity;
  for await (const lines of readLines(
    engine,
    container,
    follow && isMainRunning(container.sandbox),
    call.signal,
  )) {
    for (const { source, at, text, isNew } of lines.slice(Math.max(0, lines.length - tail))) {
      if (!call.flag(source) || Date.parse(at) < since || Date.parse(at) > until) continue;
      const time = isNew && call.flag("timestamps") ? at.replace("Z", "000000Z ") : "";
      await call.output(source, Buffer.from(time + text, "latin1"), container.config.Tty === true);
    }
    tail = Infinity;
    if (engine.io.clock.now() > until) return;
  }
}

/** Undefined if the command has ended. */
async function findMainProcess(client: Client, { params }: Container) {
  const { items } = await client.call("GET /v1/sandboxes/{id}/processes", { params });
  const main = items.find((one) => one.main !== undefined);
  return main && { ...params, pid: main.pid };
}

async function attachToRunning(
  client: Client,
  container: Container,
  attachment: Attachment,
): Promise<void> {
  const main = await findMainProcess(client, container);
  if (main === undefined) return;
  const response = await client.stream("GET /v1/sandboxes/{id}/processes/{pid}/output", {
    params: main,
    signal: attachment.call.signal,
    silenceMs: 0,
  });
  await relayProcess(client, { params: container.params, response }, [attachment]);
}

async function attach(engine: Engine, call: Exchange, name: string): Promise<void> {
  const { client, containers, waiting, watch } = engine;
  // dockerode sends a body, which is no input.
  await call.json(z.unknown());
  const container = await containers.get(name);
  const {
    id,
    sandbox,
    config: { Tty = false, OpenStdin = false, StdinOnce = false },
  } = container;
  if (sandbox.status === "PAUSED")
    throw new DockerError(409, `container ${id} is paused, unpause the container before attach`);
  const attachment = {
    call,
    stdin: OpenStdin && call.flag("stdin"),
    stdout: call.flag("stdout"),
    stderr: call.flag("stderr"),
    isTerminal: Tty,
    endsInput: StdinOnce,
    detachKeys: parseDetachKeys(call.text("detachKeys")),
  };
  const awaitsStart = call.flag("stream") && !isMainRunning(sandbox);
  if (awaitsStart) waiting.set(id, (waiting.get(id) ?? new Set()).add(attachment));
  call.begin(RAW_STREAM);
  // Only the log continues its earlier output without a gap.
  const followsLog = call.flag("logs") && call.flag("stream") && !awaitsStart && !attachment.stdin;
  if (call.flag("logs") && sandbox.main?.started_at !== undefined)
    await sendLog(engine, call, container, followsLog);
  if (followsLog || !call.flag("stream")) return;
  if (!awaitsStart) return attachToRunning(client, container, attachment);
  watch.subscribe(call.signal, (event) => {
    // A start through this process has taken the attachment already.
    if (
      event.id !== id ||
      !["start", "destroy"].includes(event.action) ||
      !waiting.get(id)?.delete(attachment)
    )
      return;
    void attachToRunning(client, container, attachment)
      .catch(() => undefined)
      .then(() => call.end());
  });
  if (!call.signal.aborted) await once(call.signal, "abort");
  waiting.get(id)?.delete(attachment);
  if (waiting.get(id)?.size === 0) waiting.delete(id);
}

export const outputRoutes: EngineRoutes = {
  "POST /containers/*/attach": attach,
  async "GET /containers/*/logs"(engine, call, name) {
    if (!call.flag("stdout") && !call.flag("stderr"))
      throw new DockerError(400, "Bad parameters: you must choose at least one stream");
    const container = await engine.containers.get(name);
    call.begin(RAW_STREAM);
    await sendLog(engine, call, container, call.flag("follow"));
  },
  async "POST /containers/*/resize"({ client, containers }, call, name) {
    const main = await findMainProcess(client, await containers.getRunning(name));
    return main === undefined ? call.send(200) : resizeTerminal(client, main, call);
  },
};
