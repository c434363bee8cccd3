/** Splits long work, so that requests and gossip get their turn in between. */
import type { Clock } from "./effects.ts";

/** Entries per turn for a pass that reads a few fields of each: about 2 ms. */
export const SCANNED_PER_TURN = 500;

/** Groups items into arrays of at most `size`. Reads an item only when its group is consumed. */
export function* slices<T>(items: Iterable<T>, size: number): Generator<T[], undefined> {
  let slice: T[] = [];
  for (const item of items) {
    if (slice.push(item) < size) continue;
    yield slice;
    slice = [];
  }
  if (slice.length > 0) yield slice;
}

/** Visits the first `size` items now, and as many in each later turn. `visit` must not throw. */
export function inTurns<T>(
  clock: Pick<Clock, "after">,
  items: Iterable<T>,
  size: number,
  visit: (item: T) => void,
): void {
  const all = slices(items, size);
  const turn = (): void => {
    const some = all.next().value ?? [];
    for (const item of some) visit(item);
    if (some.length === size) clock.after(0, turn);
  };
  turn();
}

/** Like `slices`, with a turn after each full group. A short list waits for no timer. */
export async function* slicesInTurns<T>(
  clock: Pick<Clock, "sleep">,
  items: Iterable<T>,
  size: number,
): AsyncGenerator<T[], undefined> {
  for (const some of slices(items, size)) {
    yield some;
    if (some.length === size) await clock.sleep(0);
  }
}
