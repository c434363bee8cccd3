/** Shows the progress of many pulls: drawn in place on a terminal, as plain lines elsewhere. */
import type { CliIo } from "../../client/api/io.ts";
import { plain, type Output, CLEAR_LINE } from "../../client/api/plain-text.ts";
import { durationText, formatBytes } from "../../domain/core.ts";
import type { Pull, PullResult } from "./pull-queue.ts";

const DRAW_MS = 200;
const MAX_ROWS = 8;
const BAR = 20;
const LINE_UP = { control: "\u001b[1A" };

export type Counts = Record<PullResult["status"], number>;

export const countsText = ({ pulled, present, failed }: Counts): string =>
  `${pulled} pulled, ${present} already present, ${failed} failed`;

function stateText({ job, wait }: Pull): string {
  if (wait !== undefined)
    return `waiting for its registry until ${wait.retry_at.slice(11, 19)} UTC`;
  if (job === undefined) return "looking up";
  if (job.status === "PENDING" || job.waiting_for === "slot") return "queued";
  if (job.waiting_for !== undefined) return job.note;
  const { phase, pull_downloaded_bytes: done, pull_total_bytes: total } = job;
  const bytes = done < total ? ` ${formatBytes(done)} of ${formatBytes(total)}` : "";
  return `${phase.toLowerCase().replace("_", " ")}${bytes}`;
}

/** Jobs that work come first, because only the first pulls get a row. */
const rank = ({ job, wait }: Pull): number =>
  job?.waiting_for === "slot"
    ? 2
    : (wait ?? job?.waiting_for)
      ? 1
      : job?.status === "RUNNING"
        ? 0
        : 2;

/** Keeps the end of a name, in which the images of a list differ. */
const fit = (name: string, width: number): string =>
  name.length > width ? `…${name.slice(1 - width)}` : name.padEnd(width);

export class PullDisplay {
  readonly #io: CliIo;
  readonly #total: number;
  readonly #beganMs: number;
  readonly counts: Counts = { pulled: 0, present: 0, failed: 0 };
  #drawnRows = 0;
  #draw: () => void = () => undefined;
  #timer: { cancel(): void } | undefined;

  constructor(io: CliIo, total: number) {
    this.#io = io;
    this.#total = total;
    this.#beganMs = io.clock.monotonic();
  }

  get #ended(): number {
    return this.counts.pulled + this.counts.present + this.counts.failed;
  }

  get elapsedText(): string {
    return durationText((this.#io.clock.monotonic() - this.#beganMs) / 1_000);
  }

  /** Begins to draw, if there is a terminal that can move its cursor. */
  start(active: ReadonlySet<Pull>): void {
    const io = this.#io;
    if (!io.isTty || io.env["TERM"] === "dumb") return;
    this.#draw = () => {
      const rows = this.#render([...active]);
      io.err([this.#erasure(), rows.map((row, at) => (at === 0 ? row : ["\n", row]))]);
      this.#drawnRows = rows.length;
      this.#timer = io.clock.after(DRAW_MS, this.#draw);
    };
    this.#draw();
  }

  stop(): void {
    this.#timer?.cancel();
    this.clear();
  }

  /** Removes the drawing until it is drawn next, so that a line can be printed in its place. */
  clear(): void {
    if (this.#drawnRows > 0) this.#io.err(this.#erasure());
    this.#drawnRows = 0;
  }

  say(text: string): void {
    this.clear();
    this.#io.err(`${text}\n`);
  }

  /** Prints the line of an image that has ended. The drawing stands for those that succeed. */
  showResult(name: string, result: PullResult): void {
    const place = `[${this.#ended}/${this.#total}]`;
    if (result.status === "failed") this.say(`${place} failed ${name}: ${result.error_message}`);
    else if (this.#timer === undefined) this.say(`${place} ${result.status} ${name}`);
  }

  #erasure(): Output {
    return [CLEAR_LINE, Array.from({ length: this.#drawnRows - 1 }, () => [LINE_UP, CLEAR_LINE])];
  }

  /** A row that wraps, or that leaves the top of the screen, could not be erased. */
  #render(active: readonly Pull[]): string[] {
    const size = this.#io.isOutputTty === true ? this.#io.terminal?.size() : undefined;
    const width = (size?.columns ?? (this.#io.columns || 80)) - 1;
    const shown = [...active]
      .sort((a, b) => rank(a) - rank(b))
      .slice(0, Math.max(0, Math.min(MAX_ROWS, (size?.rows ?? Infinity) - 3)));
    const longest = Math.max(0, ...shown.map(({ image }) => image.name.length));
    const nameWidth = Math.max(10, Math.min(longest, width - 46));
    const filled = Math.floor((this.#ended / this.#total) * BAR);
    const bar = "█".repeat(filled) + "░".repeat(BAR - filled);
    return [
      ...shown.map((pull) => `${fit(pull.image.name, nameWidth)}  ${stateText(pull)}`),
      ...(active.length > shown.length ? [`and ${active.length - shown.length} more`] : []),
      `${bar} ${this.#ended}/${this.#total} in ${this.elapsedText}: ${countsText(this.counts)}`,
    ].map((row) => plain(row).slice(0, width));
  }
}
