/**
 * Reads the output of a terminal's shell, also while its visitor looks at another page. The next
 * page draws the screen from the output that is kept here.
 */
import type { Clock, ProcessEvent } from "../../../domain/index.ts";

export interface Viewer {
  /** Resolves when the viewer has room for more. */
  show(bytes: Uint8Array): Promise<void>;
  /** @param last is absent after a lost connection, and if another viewer has taken over */
  end(last?: ProcessEvent): void;
}

const KEPT_BYTES = 256 * 1024;
/** An open request may keep the sandbox awake, so it ends long before the shell. */
const READ_ALONE_MS = 10 * 60_000;

type Reader = ReadableStreamDefaultReader<Uint8Array>;

async function* eventsIn(reader: Reader): AsyncGenerator<ProcessEvent, void> {
  const decoder = new TextDecoder();
  let held = "";
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    const lines = (held + decoder.decode(next.value, { stream: true })).split("\n");
    held = lines.pop() ?? "";
    for (const line of lines) yield JSON.parse(line) as ProcessEvent;
  }
}

export class ShellOutput {
  readonly #clock: Pick<Clock, "after">;
  readonly #kept: Uint8Array[] = [];
  #keptBytes = 0;
  #unseenBytes = 0;
  #reader: Reader | undefined;
  #viewer: Viewer | undefined;
  #timers: { cancel(): void }[] = [];

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  get isReading(): boolean {
    return this.#reader !== undefined;
  }

  get kept(): Buffer {
    return Buffer.concat(this.#kept);
  }

  /** Replaces the earlier viewer, whose connection may be lost long before that is noticed. */
  attach(viewer: Viewer): void {
    const earlier = this.#viewer;
    this.#viewer = viewer;
    this.#unseenBytes = 0;
    for (const timer of this.#timers.splice(0)) timer.cancel();
    earlier?.end();
  }

  /** Calls `onAbandoned` unless another viewer comes in time. */
  detach(viewer: Viewer, waitMs: number, onAbandoned: () => void): void {
    if (this.#viewer !== viewer) return;
    this.#viewer = undefined;
    this.#timers = [
      this.#clock.after(Math.min(waitMs, READ_ALONE_MS), () => this.#stop()),
      this.#clock.after(waitMs, onAbandoned),
    ];
  }

  /** Reads a response with the shell's events, in place of any earlier response. */
  async read(body: ReadableStream<Uint8Array>, onStarted: (pid: number) => void): Promise<void> {
    this.#stop();
    const reader = (this.#reader = body.getReader());
    let last: ProcessEvent | undefined;
    try {
      for await (const event of eventsIn(reader)) {
        if (this.#reader !== reader) return;
        const text = event.stdout ?? event.stderr;
        if (event.started !== undefined) onStarted(event.started.pid);
        if (text !== undefined) await this.#take(Buffer.from(text, "base64"));
        if (event.exited ?? event.error) last = event;
      }
    } catch {
      // The connection to the sandbox's node was lost: the page tries again.
    }
    if (this.#reader !== reader) return;
    this.#reader = undefined;
    this.#viewer?.end(last);
  }

  async #take(bytes: Uint8Array): Promise<void> {
    this.#kept.push(bytes);
    this.#keptBytes += bytes.length;
    while (this.#keptBytes > KEPT_BYTES) this.#keptBytes -= this.#kept.shift()?.length ?? 0;
    if (this.#viewer !== undefined) return this.#viewer.show(bytes);
    // Without a viewer, nothing would slow a program that writes without end.
    this.#unseenBytes += bytes.length;
    if (this.#unseenBytes > KEPT_BYTES) this.#stop();
  }

  #stop(): void {
    this.#reader?.cancel().catch(() => undefined);
    this.#reader = undefined;
  }
}
