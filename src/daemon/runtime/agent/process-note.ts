/** Notes that a guest's agent keeps with each process, for a daemon that finds it later. */
import { z } from "zod";
import type { GuestCommand } from "../../../domain/index.ts";
import { FRAME_BYTES } from "./frames.ts";

const noteSchema = z.object({ command: z.array(z.string()), note: z.unknown().optional() });

export interface Note {
  readonly command: readonly string[];
  readonly note?: unknown;
}

/** Space for the folder, the groups, and the variables that each command gets. */
const OTHER_BYTES = 12_288;

/** Describes a process as far as that fits beside its argv and environment. */
export function noteFor({ argv, env, notes = [] }: GuestCommand): string {
  const used = [...argv, ...env].reduce((sum, text) => sum + Buffer.byteLength(text) + 1, 0);
  const first = argv.slice(0, 1);
  const all: Note[] = [
    ...notes.flatMap((note) => [
      { command: argv, note },
      { command: first, note },
    ]),
    { command: argv },
    { command: first },
  ];
  const capacity = FRAME_BYTES - OTHER_BYTES - used;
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
