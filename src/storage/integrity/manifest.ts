/** Reads from LevelDB's manifest which files are in use. Others may be half written. */
import { Cursor } from "./cursor.ts";

const TAGS = {
  comparator: 1,
  log: 2,
  sequence: 4,
  pointer: 5,
  deletedTable: 6,
  newTable: 7,
} as const;

export function filesInUse(records: readonly (readonly Buffer[])[]) {
  const tables = new Set<number>();
  let firstLog = 0;
  let lastSequence = 0;
  for (const record of records) {
    const edit = new Cursor(Buffer.concat(record));
    const skipKey = () => edit.take(edit.varint());
    while (!edit.isDone) {
      // Every field begins with a number: a length, a level, or its whole value.
      const [tag, number] = [edit.varint(), edit.varint()];
      if (tag === TAGS.comparator) edit.take(number);
      else if (tag === TAGS.log) firstLog = number;
      else if (tag === TAGS.sequence) lastSequence = number;
      else if (tag === TAGS.pointer) skipKey();
      else if (tag === TAGS.deletedTable) tables.delete(edit.varint());
      else if (tag === TAGS.newTable) {
        tables.add(edit.varint());
        // Skips its size, and its first and last key.
        edit.varint();
        skipKey();
        skipKey();
      }
    }
  }
  return { tables, firstLog, lastSequence };
}
