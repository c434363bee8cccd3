/** Looks names up for all guests of one thread. Each guest's rules apply to the result. */
import { lookup } from "node:dns/promises";
import { LRUCache } from "lru-cache";
import type { Clock } from "../../domain/index.ts";

const ADDRESS_MS = 10_000;
/** It may have taken seconds to find that a name has no address. */
const NO_ADDRESS_MS = 60_000;
const MAX_NAMES = 4_096;

type Addresses = Promise<readonly string[]>;

const lookUpAll = async (name: string): Addresses =>
  (await lookup(name, { all: true })).map(({ address }) => address);

export class NameCache {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #query: (name: string) => Addresses;
  readonly #names = new LRUCache<string, { addresses: Addresses; until: number }>({
    max: MAX_NAMES,
  });

  constructor(clock: Pick<Clock, "monotonic">, query = lookUpAll) {
    this.#clock = clock;
    this.#query = query;
  }

  /** Returns a recent result, or that of a lookup which is under way. */
  find(name: string): Addresses | undefined {
    const known = this.#names.get(name);
    return known !== undefined && known.until > this.#clock.monotonic()
      ? known.addresses
      : undefined;
  }

  /** A failure is not kept. */
  lookUp(name: string): Addresses {
    const known = this.find(name);
    if (known !== undefined) return known;
    const entry = { addresses: this.#query(name), until: Infinity };
    this.#names.set(name, entry);
    entry.addresses.then(
      ({ length }) =>
        (entry.until = this.#clock.monotonic() + (length ? ADDRESS_MS : NO_ADDRESS_MS)),
      () => (entry.until = -Infinity),
    );
    return entry.addresses;
  }
}
