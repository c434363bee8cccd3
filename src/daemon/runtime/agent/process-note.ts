/** Notes that a guest's agent keeps with each process, for a daemon that finds it later. */
import { z } from "zod";
import type { GuestCommand } from "../../../domain/index.ts";

const noteSchema = z.object({ command: z.array(z.string()), note: z.unknown().optional() });

export interface Note {
  readonly command: readonly string[];
  readonly note?: unknown;
}

/** Describes a process as fully as `capacity` bytes allow. */
export function noteFor({ argv, notes = [] }: GuestCommand, capacity: number): string {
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
  return all.map((one) => JSON.stringify(one)).find(fits) ?? "";
}

/** Reads a note, which the guest may have changed. */
export function readNote(bytes: Buffer): Note {
  try {
    return noteSchema.parse(JSON.parse(bytes.toString()));
  } catch {
    return { command: [] };
  }
}
