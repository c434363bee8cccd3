/**
 * Splits logs of sandboxes into lines with times. The stored log has none, so the times at which it
 * grew are noted while E2B's clients use the sandbox; earlier lines get that of the first note.
 */
import { FairShares, type Clock, type LogPart, type SandboxInfo } from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/sandboxes/guests.ts";

export interface LogLine {
  readonly at: number;
  readonly text: string;
}

/** The log had grown up to `end` at that time. */
interface Note {
  end: number;
  readonly at: number;
}

interface Followed {
  readonly notes: Note[];
  readonly stop: AbortController;
}

const MAX_NOTES = 2_000;
const MAX_SANDBOXES = { each: 2_000, total: 4_000 };
const NEWLINE = 10;

export interface LogLineDeps {
  readonly guests: Pick<SandboxGuests, "log">;
  readonly clock: Pick<Clock, "now">;
}

export class LogLines {
  readonly #deps: LogLineDeps;
  readonly #followed = new FairShares<string, Followed>(MAX_SANDBOXES);

  constructor(deps: LogLineDeps) {
    this.#deps = deps;
  }

  /** Notes from now on when the log grows. */
  async follow({ sandbox_id: id, project, created_at }: SandboxInfo): Promise<LogPart> {
    const known = this.#followed.get(id);
    if (known !== undefined) return this.#deps.guests.log(id, {});
    const stop = new AbortController();
    const notes: Note[] = [];
    for (const { value } of this.#followed.set(project, id, { notes, stop })) value.stop.abort();
    const onPart = ({ position, bytes }: LogPart) => this.#note(notes, position + bytes.length);
    const first = await this.#deps.guests.log(id, { onPart, signal: stop.signal });
    const end = first.position + first.bytes.length;
    if ((notes[0]?.end ?? Infinity) > end) notes.unshift({ end, at: Date.parse(created_at) });
    return first;
  }

  async lines(sandbox: SandboxInfo): Promise<readonly LogLine[]> {
    const { position, bytes } = await this.follow(sandbox);
    const { sandbox_id: id, status } = sandbox;
    const { notes = [], stop } = this.#followed.get(id) ?? {};
    const end = position + bytes.length;
    if ((notes.at(-1)?.end ?? end) < end) {
      // The connection that reported new lines has ended, as it does with each pause.
      this.#note(notes, end);
      stop?.abort();
      this.#followed.delete(id);
      await this.follow(sandbox);
      this.#followed.get(id)?.notes.splice(0, 1, ...notes);
    }
    const lines: LogLine[] = [];
    let at = 0;
    for (let from = 0; from < bytes.length;) {
      const found = bytes.indexOf(NEWLINE, from);
      // The rest of an unfinished line is still to come.
      if (found < 0 && status === "RUNNING") break;
      const to = found < 0 ? bytes.length : found;
      const last = position + to;
      while (at < notes.length - 1 && (notes[at]?.end ?? 0) <= last) at++;
      const text = Buffer.from(bytes.subarray(from, to)).toString().replace(/\r$/, "");
      lines.push({ at: notes[at]?.at ?? Date.parse(sandbox.created_at), text });
      from = to + 1;
    }
    return lines;
  }

  #note(notes: Note[], end: number): void {
    const at = this.#deps.clock.now();
    const last = notes.at(-1);
    if (last?.at === at) last.end = end;
    else notes.push({ end, at });
    if (notes.length > MAX_NOTES) notes.splice(0, 1);
  }
}
