/** Streams a process's output and end as events, as fast as the client reads. */
import type { Writable } from "node:stream";
import {
  type Clock,
  type OutputReader,
  type ProcessEvent,
  type ProcessOutput,
  errorText,
  isAppError,
  type AttachmentEvent,
} from "../../domain/index.ts";
import { toFrame } from "./connect-frame.ts";

export const toLine = (event: object): string => `${JSON.stringify(event)}\n`;

export function toErrorEvent(error: unknown): ProcessEvent {
  const detail = errorText(error);
  if (!isAppError(error)) return { error: { code: "internal", detail } };
  const { reason } = error.meta;
  return { error: { code: error.code, detail, ...(typeof reason === "string" && { reason }) } };
}

type Encoded = string | Buffer;

interface EventFormat {
  /** Base64 needs no escapes, and `JSON.stringify` would search all of it for them. */
  toOutput(from: ProcessOutput["from"], base64: string): Encoded;
  toAlive(): Encoded;
  toLast(event: ProcessEvent): Encoded;
}

/** Has no last event: envd's depends on what only the main thread knows about the process. */
const createEnvdFormat = (source?: "pty"): EventFormat => ({
  toOutput: (from, base64) => toFrame(`{"event":{"data":{"${source ?? from}":"${base64}"}}}`),
  toAlive: () => toFrame('{"event":{"keepalive":{}}}'),
  toLast: () => "",
});

const FORMATS = {
  lines: {
    toOutput: (from, base64) => `{"${from}":"${base64}"}\n`,
    toAlive: () => toLine({}),
    toLast: toLine,
  },
  envd: createEnvdFormat(),
  "envd-terminal": createEnvdFormat("pty"),
} satisfies Record<string, EventFormat>;

export interface EventOptions {
  readonly format: keyof typeof FORMATS;
  /** A stream without an event for this long gets a blank one. */
  readonly aliveMs: number;
}

async function readEvent(output: OutputReader<AttachmentEvent>, format: EventFormat) {
  try {
    const { done, value } = await output.next();
    if (done === true) return { event: format.toLast({ exited: value }), isLast: true };
    if (value.from === "input")
      return { event: toLine({ input_taken: value.taken }), isLast: false };
    const { buffer, byteOffset, length } = value.bytes;
    const base64 = Buffer.from(buffer, byteOffset, length).toString("base64");
    return { event: format.toOutput(value.from, base64), isLast: false };
  } catch (error) {
    return { event: format.toLast(toErrorEvent(error)), isLast: true };
  }
}

const untilWritable = (body: Writable): Promise<void> =>
  new Promise((resolve) => {
    const done = (): void => {
      body.off("drain", done).off("close", done);
      resolve();
    };
    body.on("drain", done).on("close", done);
  });

/** Ends the body after the last event. If the body closes before, the process loses this reader. */
export async function writeProcessEvents(
  body: Writable,
  output: OutputReader<AttachmentEvent>,
  { clock, aliveMs, format }: EventOptions & { readonly clock: Clock },
): Promise<void> {
  if (body.destroyed) return output.leave();
  let writtenAt = clock.monotonic();
  const write = (event: Encoded): boolean => {
    writtenAt = clock.monotonic();
    return body.write(event);
  };
  const beat = (): void => {
    const leftMs = writtenAt + aliveMs - clock.monotonic();
    if (leftMs < 1 && !body.writableNeedDrain) write(FORMATS[format].toAlive());
    timer = clock.after(leftMs < 1 ? aliveMs : leftMs, beat);
  };
  let timer = clock.after(aliveMs, beat);
  const cancel = (): void => {
    timer.cancel();
    output.leave();
  };
  body.on("close", cancel);
  for (;;) {
    const { event, isLast } = await readEvent(output, FORMATS[format]);
    if (body.destroyed) return;
    if (isLast) {
      timer.cancel();
      return void body.off("close", cancel).end(event);
    }
    if (!write(event)) await untilWritable(body);
  }
}
