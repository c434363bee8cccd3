/**
 * Lists the programs in a busybox, as `busybox --list` does. The file is not run, because it may be
 * for another architecture.
 */

const NAME = /^(?:\[\[?|[a-z][\w.-]*)$/;
/** The guest's init script needs these, so every usable busybox has them. */
const KNOWN = ["cat", "mkdir", "mount", "sh"];

/**
 * Busybox keeps the names in one sorted table of C strings, for a binary search.
 * @returns an empty list if the program has no such table
 */
export function listApplets(program: Buffer): string[] {
  const tables = program.toString("latin1").matchAll(/(?:[\w.[-]{1,40}\0){20,}/g);
  for (const [table] of tables) {
    // No zero separates the first name from the data before the table.
    const names = table.replace(/^[^]*(?=\[\0\[\[\0)/, "").split("\0");
    const found = splitSorted(names).find((run) => KNOWN.every((name) => run.includes(name)));
    if (found !== undefined) return found;
  }
  return [];
}

/** Splits texts into runs of ascending names. */
function splitSorted(texts: readonly string[]): string[][] {
  let run: string[] = [];
  const runs = [run];
  for (const text of texts) {
    const isName = NAME.test(text);
    if (!isName || text <= (run.at(-1) ?? "")) runs.push((run = []));
    if (isName) run.push(text);
  }
  return runs;
}
