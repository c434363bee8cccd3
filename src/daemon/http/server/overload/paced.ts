/**
 * Sends only a few rejections in each turn of the event loop. A client that is rejected sends its
 * next request, so hundreds at once would make this turn long, and the next one as well.
 */
import { QUEUE_LIMITS } from "./queue.ts";

const PER_TURN = 32;

export function createPaced(): (reject: () => void) => void {
  const due: (() => void)[] = [];
  const turn = (): void => {
    const some = due.splice(0, PER_TURN);
    if (due.length > 0) setImmediate(turn);
    for (const reject of some) reject();
  };
  return (reject) => {
    // Each waiting rejection holds its request in memory.
    if (due.length >= QUEUE_LIMITS.maxWaiting) reject();
    else if (due.push(reject) === 1) setImmediate(turn);
  };
}
