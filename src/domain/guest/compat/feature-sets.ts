/**
 * Encodes sets of processor features. Every replica has one, so its text is short: a hexadecimal
 * number with a bit for each name of a table, followed by any other names.
 */

/** A damaged number counts as a name, which no host has. */
function splitSet(text: string): { readonly bits: bigint; readonly others: readonly string[] } {
  const [number = "", ...others] = text.split(" ");
  const isNumber = /^[0-9a-f]+$/.test(number);
  return isNumber ? { bits: BigInt(`0x${number}`), others } : { bits: 0n, others: [text] };
}

export class FeatureSets {
  readonly #table: readonly string[];

  /** @param names separated by blanks; stored sets depend on their positions, which never change */
  constructor(names: string) {
    this.#table = names.trim().split(/\s+/);
  }

  /** Leaves out the names that would make the text longer than `maxLength`. */
  format(features: readonly string[], maxLength = Infinity): string {
    const others = new Set(features);
    const bits = this.#table.map((name) => Number(others.delete(name))).reverse();
    let text = BigInt(`0b${bits.join("")}`).toString(16);
    for (const name of [...others].sort())
      if (text.length + name.length < maxLength) text += ` ${name}`;
    return text;
  }

  /** Lists the features of the first set that the second lacks. */
  listMissing(needed: string, offered: string): string[] {
    const [own, other] = [splitSet(needed), splitSet(offered)];
    const bits = own.bits & ~other.bits;
    const known = bits === 0n ? [] : this.#table.filter((_, at) => (bits >> BigInt(at)) & 1n);
    return [...known, ...own.others.filter((name) => !other.others.includes(name))];
  }

  parse = (text: string): string[] => this.listMissing(text, "0");
}
