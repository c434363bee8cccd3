/** Permission changes in the notation of chmod: `755`, `+x`, `u=rwX,go=rX`. Pure. */

/** Returns the new permission bits of a file or folder. */
export type ModeChange = (mode: number, isFolder: boolean) => number;

export const OCTAL_MODE = /^0?[0-7]{3,4}$/;

const CLAUSE = /^([ugoa]*)((?:[-+=](?:[ugo]|[rwxXst]*))+)$/;
const OPERATION = /([-+=])([ugo]|[rwxXst]*)/g;
const ALL = 0o7777;
const EXECUTE = 0o111;
const CLASSES: Readonly<Record<string, number>> = { u: 0o4700, g: 0o2070, o: 0o1007, a: ALL };
const BITS: Readonly<Record<string, number>> = {
  r: 0o444,
  w: 0o222,
  x: EXECUTE,
  s: 0o6000,
  t: 0o1000,
};
const SHIFTS: Readonly<Record<string, number>> = { u: 6, g: 3, o: 0 };

const combine = (letters: string, table: Readonly<Record<string, number>>): number =>
  Array.from(letters).reduce((bits, letter) => bits | (table[letter] ?? 0), 0);

function toBits(letters: string, mode: number, isFolder: boolean): number {
  const shift = SHIFTS[letters];
  if (shift !== undefined) return ((mode >> shift) & 7) * EXECUTE;
  const isSearchable = letters.includes("X") && (isFolder || (mode & EXECUTE) !== 0);
  return combine(letters, BITS) | (isSearchable ? EXECUTE : 0);
}

/** Returns undefined for an invalid mode. No umask applies, so `+w` means `a+w`. */
export function parseModeChange(text: string): ModeChange | undefined {
  if (OCTAL_MODE.test(text)) return () => Number.parseInt(text, 8);
  const operations: { mask: number; operator: string; letters: string }[] = [];
  for (const clause of text.split(",")) {
    const [, classes = "", rest] = CLAUSE.exec(clause) ?? [];
    if (rest === undefined) return undefined;
    const mask = combine(classes, CLASSES) || ALL;
    for (const [, operator = "", letters = ""] of rest.matchAll(OPERATION)) {
      operations.push({ mask, operator, letters });
    }
  }
  return (before, isFolder) =>
    operations.reduce((mode, { mask, operator, letters }) => {
      const bits = toBits(letters, mode, isFolder) & mask;
      if (operator === "-") return mode & ~bits;
      return (operator === "=" ? mode & ~mask : mode) | bits;
    }, before);
}
