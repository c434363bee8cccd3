/** Streams events as lines of JSON, as fast as the client reads. */
import type { Writable } from "node:stream";
import type { Clock } from "../../../domain/index.ts";

export interface LineSource {
  /** Must not fail. */
  readonly events: AsyncIterable<object>;
  /** Called if the client disconnects before the last event. */
  readonly onCancel: () => void;
  /** A stream without an event for this long gets a blank one. */
  readonly aliveMs: number;
}

const untilWritable = (body: Writable): Promise<void> =>
  new Promise((resolve) => {
    const done = (): void => {
      body.off("drain", done).off("close", done);
      resolve();
    };
    body.on("drain", done).on("close", done);
  });

export async function writeJsonLines(
  body: Writable,
  clock: Clock,
  { events, onCancel, aliveMs }: LineSource,
): Promise<void> {
  if (body.destroyed) return onCancel();
  let writtenAt = clock.monotonic();
  const write = (event: object): boolean => {
    writtenAt = clock.monotonic();
    return body.write(`${JSON.stringify(event)}\n`);
  };
  const beat = (): void => {
    const leftMs = writtenAt + aliveMs - clock.monotonic();
    if (leftMs < 1 && !body.writableNeedDrain) write({});
    timer = clock.after(leftMs < 1 ? aliveMs : leftMs, beat);
  };
  let timer = clock.after(aliveMs, beat);
  const cancel = (): void => {
    timer.cancel();
    onCancel();
  };
  body.on("close", cancel);
  for await (const event of events) {
    if (body.destroyed) return;
    if (!write(event)) await untilWritable(body);
  }
  if (body.destroyed) return;
  timer.cancel();
  body.off("close", cancel).end();
}
