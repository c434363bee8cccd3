/** Sends a container's log as docker's lines, without holding more than a batch of them. */
import {
  LOG_HEADERS,
  type LogEvent,
  describeDroppedLog,
  isMainRunning,
  toLogNotice,
} from "../../../domain/index.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import type { Container } from "./containers.ts";
import type { Engine } from "../engine.ts";
import { type Exchange, frameOutput } from "../protocol/exchange.ts";

const BATCH_BYTES = 65_536;

interface Line {
  readonly source: "stdout" | "stderr";
  readonly atMs: number;
  /** One character for each byte. */
  text: string;
  /** False for the rest of a line whose beginning was sent. */
  readonly isNew: boolean;
}

/** Joins the pieces of lines, which the other stream may have interrupted. */
class LineBatch {
  readonly #unfinished = new Map<string, Line>();
  #lines = new Set<Line>();
  #bytes = 0;

  get isFull(): boolean {
    return this.#bytes >= BATCH_BYTES;
  }

  add(source: Line["source"], atMs: number, bytes: Buffer): void {
    this.#bytes += bytes.length;
    for (const text of bytes.toString("latin1").match(/[^\n]*\n|[^\n]+/g) ?? []) {
      const begun = this.#unfinished.get(source);
      const line =
        begun !== undefined && this.#lines.has(begun)
          ? begun
          : { source, atMs, text: "", isNew: begun === undefined };
      line.text += text;
      this.#lines.add(line);
      if (text.endsWith("\n")) this.#unfinished.delete(source);
      else this.#unfinished.set(source, line);
    }
  }

  /** @param expectsMore keeps an unfinished last line, unless it is very long */
  take(expectsMore: boolean): Line[] {
    const lines = [...this.#lines];
    const last = lines.at(-1)?.text ?? "";
    const keepsLast = expectsMore && !last.endsWith("\n") && last.length < BATCH_BYTES;
    this.#lines = new Set(keepsLast ? lines.splice(-1) : []);
    this.#bytes = 0;
    return lines;
  }
}

interface Selection {
  readonly follow: boolean;
  readonly tail: number | undefined;
  readonly sinceMs: number;
}

/** Yields the stored lines, and then later output. Messages of the kernel are left out. */
async function* readLines(
  { io, client, containers }: Engine,
  { id, params, sandbox, config }: Container,
  { follow, tail, sinceMs }: Selection,
  signal: AbortSignal,
) {
  const batch = new LineBatch();
  let [next, isLive] = [0, false];
  // As with dockerd, a log that the user has limited drops its beginning without a word.
  const notesLoss = config.HostConfig.LogConfig?.Config["max-size"] === undefined;
  for (;;) {
    // Even for no lines one is read, because a later request needs its position.
    const query = { events: true, follow, tail: isLive ? undefined : tail === 0 ? 1 : tail };
    const response = await client.stream("GET /v1/sandboxes/{id}/log", {
      params,
      query: { ...query, from: next, since_ms: sinceMs, kernel: false },
      signal,
    });
    const dropped = describeDroppedLog(response.headers[LOG_HEADERS.droppedBytes]);
    if (dropped !== undefined && notesLoss && tail !== 0)
      batch.add(
        "stderr",
        Math.max(sinceMs, Date.parse(sandbox.created_at)),
        Buffer.from(toLogNotice(dropped)),
      );
    for await (const event of readJsonLines<Partial<LogEvent>>(response)) {
      const { source, at = "", position = 0, bytes = "" } = event;
      if (source === "stdout" || source === "stderr") {
        const part = Buffer.from(bytes, "base64");
        if (isLive || tail !== 0)
          batch.add(source, Date.parse(at), part.subarray(Math.max(0, next - position)));
        next = Math.max(next, position + part.length);
      }
      isLive ||= source === undefined;
      if (isLive || batch.isFull) yield { lines: batch.take(!isLive), isLive };
    }
    // The stream also ends at a pause and at a move.
    const now = follow ? await containers.find(id) : undefined;
    if (now === undefined) return;
    // If the command has ended on another node, a last request fetches the rest.
    follow = isMainRunning(now.sandbox);
    if (follow) await io.clock.sleep(1_000, { signal });
    else if (now.sandbox.node_id === sandbox.node_id) return;
  }
}

export async function sendLog(
  engine: Engine,
  call: Exchange,
  container: Container,
  follow: boolean,
): Promise<void> {
  const [since = 0, until = Infinity] = [call.time("since"), call.time("until")];
  const selection = {
    follow: follow && isMainRunning(container.sandbox),
    tail: /^\d{1,9}$/.test(call.text("tail")) ? Number(call.text("tail")) : undefined,
    sinceMs: Math.min(Math.max(0, Math.floor(since)), Number.MAX_SAFE_INTEGER),
  };
  const wanted = { stdout: call.flag("stdout"), stderr: call.flag("stderr") };
  const hasTimes = call.flag("timestamps");
  const toFrame = ({ source, atMs, text, isNew }: Line) => {
    const time = isNew && hasTimes ? new Date(atMs).toISOString().replace("Z", "000000Z ") : "";
    return frameOutput(source, Buffer.from(time + text, "latin1"), container.config.Tty === true);
  };
  for await (const { lines, isLive } of readLines(engine, container, selection, call.signal)) {
    const frames = lines
      .filter(({ source, atMs }) => wanted[source] && atMs >= since && atMs <= until)
      .map(toFrame);
    if (frames.length > 0) await call.write(Buffer.concat(frames));
    if (isLive && engine.io.clock.now() > until) return;
  }
}
