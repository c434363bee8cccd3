/** Keeps the log's last lines in memory for debug bundles, wherever the log itself goes. */

/** Limit in characters for each of the two queues: warnings and errors, and all other lines. */
const MAX_CHARACTERS = 256 * 1024;
const PROBLEM = /^\{"level":"(warn|error)"/;

const emptyQueue = () => ({ lines: [] as { number: number; text: string }[], characters: 0 });

export function createRecentLog() {
  // In a single queue, request lines would soon push out the warnings and errors.
  const [problems, others] = [emptyQueue(), emptyQueue()];
  let count = 0;
  return {
    /** Takes a line of JSON. */
    keep: (text: string): void => {
      if (text.length > MAX_CHARACTERS) return;
      const queue = PROBLEM.test(text) ? problems : others;
      queue.lines.push({ number: count++, text });
      queue.characters += text.length;
      while (queue.characters > MAX_CHARACTERS) {
        queue.characters -= queue.lines.shift()?.text.length ?? 0;
      }
    },
    lines: (): string[] =>
      [...problems.lines, ...others.lines]
        .sort((a, b) => a.number - b.number)
        .map(({ text }) => text),
  };
}
