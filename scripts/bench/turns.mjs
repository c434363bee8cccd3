// Times steps in turns, so that a change of the machine's speed affects all of them.
import { median } from "./table.mjs";

const ROUNDS = 3;

/** @returns the median of each step's milliseconds */
export async function timeInTurns(...steps) {
  const times = steps.map(() => []);
  for (let round = 0; round < ROUNDS; round++) {
    for (const [index, step] of steps.entries()) {
      const began = performance.now();
      await step();
      times[index].push(performance.now() - began);
    }
  }
  return times.map(median);
}
