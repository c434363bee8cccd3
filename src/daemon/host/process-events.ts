/** Streams a process's output and end as lines of JSON, as fast as the client reads. */
import type { Writable } from "node:stream";
import {
  type Clock,
  type OutputReader,
  type ProcessEvent,
  errorText,
  isAppError,
} from "../../domain/index.ts";

export const toLine = (event: object): string => `${JSON.stringify(event)}\n`;

export const toErrorEvent = (error: unknown): ProcessEvent => ({
  error: { code: isAppError(error) ? error.code : "internal", detail: errorText(error) },
});

async function readEvent(output: OutputReader): Promise<{ line: string; isLast: boolean }> {
  try {
    const { done, value } = await output.next();
    if (done === true) return { line: toLine({ exited: value }), isLast: true };
    const { buffer, byteOffset, length } = value.bytes;
    // Base64 needs no escapes, and `JSON.stringify` would search all of it for them.
    const text = Buffer.from(buffer, byteOffset, length).toString("base64");
    return { line: `{"${value.from}":"${text}"}\n`, isLast: false };
  } catch (error) {
    return { line: toLine(toErrorEvent(error)), isLast: true };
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

/**
 * Ends the body after the last event. If the body closes before, the process loses this reader.
 * @param aliveMs a stream without an event for this long gets a blank one
 */
export async function writeProcessEvents(
  body: Writable,
  output: OutputReader,
  { clock, aliveMs }: { readonly clock: Clock; readonly aliveMs: number },
): Promise<void> {
  if (body.destroyed) return output.leave();
  let writtenAt = clock.monotonic();
  const write = (line: string): boolean => {
    writtenAt = clock.monotonic();
    return body.write(line);
  };
  const beat = (): void => {
    const leftMs = writtenAt + aliveMs - clock.monotonic();
    if (leftMs < 1 && !body.writableNeedDrain) write(toLine({}));
    timer = clock.after(leftMs < 1 ? aliveMs : leftMs, beat);
  };
  let timer = clock.after(aliveMs, beat);
  const cancel = (): void => {
    timer.cancel();
    output.leave();
  };
  body.on("close", cancel);
  for (;;) {
    const { line, isLast } = await readEvent(output);
    if (body.destroyed) return;
    if (isLast) {
      timer.cancel();
      return void body.off("close", cancel).end(line);
    }
    if (!write(line)) await untilWritable(body);
  }
}
