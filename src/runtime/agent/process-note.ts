/** Notes that a guest's agent keeps with each process, for a daemon that finds it later. */
import { z } from "zod";
import type { GuestCommand } from "../../domain/index.ts";
import { findDeadlineInNote } from "../old-guests/index.ts";

const noteSchema = z.object({
  command: z.array(z.string()),
  note: z.unknown().optional(),
  deadline: z.number().optional(),
});

export interface Note {
  readonly command: readonly string[];
  readonly note?: unknown;
  /** The time of day at which the host must kill the process, because its agent does not. */
  readonly deadline?: number;
}

/** Describes a process as fully as `capacity` bytes allow. */
export function noteFor(
  { argv, notes = [] }: GuestCommand,
  capacity: number,
  deadline?: number,
): string {
  const first = argv.slice(0, 1);
  const all: Note[] = [
    ...notes.flatMap((note) => [
      { command: argv, note },
      { command: first, note },
    ]),
    { command: argv },
    { command: first },
  ];
  const fits = (text: string): boolean => Buffer.byteLength(text) <= capacity;
  return all.map((note) => JSON.stringify({ ...note, deadline })).find(fits) ?? "";
}

/** Reads a note, which the guest may have changed. */
export function readNote(bytes: Buffer): Note {
  try {
    const found = noteSchema.parse(JSON.parse(bytes.toString()));
    return { deadline: findDeadlineInNote(found.note), ...found };
  } catch {
    return { command: [] };
  }
}
