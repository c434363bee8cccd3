/**
 * Counts what a filesystem cannot hold, or what only had a meaning where the image was made. A
 * build leaves it out and says so in one line per kind, however many entries have it.
 */
const KINDS = {
  attributes: "extended attributes of other systems",
  unfitAttributes: "extended attributes that ext4 cannot hold",
  aufs: "internal files of aufs",
  whiteouts: "whiteouts that name no entry",
  labels: "volume labels",
  names: "names and sizes that a header gives to all entries",
  times: "malformed times",
  owners: "owners without a number, which root replaces",
} as const;

/** Length of an example in a line. */
const EXAMPLE_CHARACTERS = 200;

type Found = [kind: keyof typeof KINDS, { count: number; readonly example: string }];

export class Dropped {
  #found = new Map<Found[0], Found[1]>();

  /** The counts as plain data, so that another build can continue with them. */
  get counts(): readonly Found[] {
    return structuredClone([...this.#found]);
  }

  set counts(found: readonly Found[]) {
    this.#found = new Map(structuredClone(found));
  }

  /** @param example readable text, such as an entry's name */
  add(kind: keyof typeof KINDS, example: () => string): void {
    const known = this.#found.get(kind);
    if (known !== undefined) known.count++;
    else this.#found.set(kind, { count: 1, example: example().slice(0, EXAMPLE_CHARACTERS) });
  }

  /** Returns a line per kind, such as `left out: volume labels (1, such as backup)`. */
  lines(): string[] {
    return [...this.#found].map(
      ([kind, { count, example }]) => `left out: ${KINDS[kind]} (${count}, such as ${example})`,
    );
  }
}
