/** Derives the faults of each round from the seed alone. */
import type { Dice } from "../support/dice.ts";
import { isFatal, type FaultName } from "./faults.ts";
import { HOSTS } from "./fleet.ts";

interface Planned {
  readonly name: FaultName;
  readonly host: number;
  readonly afterMs: number;
  readonly forMs: number;
  readonly dice: Dice;
}

/**
 * Yields two to four overlapping faults on different hosts, so some rounds have no majority. Every
 * kind comes once before any comes again. One daemon is never restarted: leaks add up there.
 */
export function* planRounds(dice: Dice, names: readonly FaultName[]): Generator<Planned[], never> {
  const elder = dice.below(HOSTS);
  const deck: FaultName[] = [];
  for (;;) {
    const free = new Set(Array.from({ length: HOSTS }, (_, index) => index));
    yield Array.from({ length: 2 + dice.below(3) }, () => {
      if (deck.length === 0) deck.push(...dice.shuffled(names));
      const name = deck.pop() as FaultName;
      const host = dice.pick([...free].filter((one) => one !== elder || !isFatal(name))) as number;
      free.delete(host);
      const times = { afterMs: 2_000 + dice.below(12_000), forMs: 2_000 + dice.below(16_000) };
      return { name, host, ...times, dice: dice.fork() };
    });
  }
}
