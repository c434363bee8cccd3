/** Shortens a failed sequence. Each attempt needs a new cluster, so likely cuts come first. */

interface Keyed {
  readonly changed: readonly string[];
  readonly involved: readonly string[];
}

/** Keeps the last step, and the steps that have changed what a kept step involves. */
function keepCauses<Step extends Keyed>(steps: readonly Step[]): Step[] {
  const needed = new Set<string>();
  const isCause = (step: Step, age: number): boolean => {
    if (age > 0 && !step.changed.some((key) => needed.has(key))) return false;
    for (const key of step.involved) needed.add(key);
    return true;
  };
  return steps.toReversed().filter(isCause).reverse();
}

/**
 * @param replay returns the steps that ran until the same failure, or undefined without it
 * @returns the shortest sequence that has failed
 */
export async function shorten<Step extends Keyed>(
  failed: readonly Step[],
  replay: (steps: readonly Step[]) => Promise<readonly Step[] | undefined>,
  hasTime: () => boolean,
): Promise<readonly Step[]> {
  let shortest = failed;
  const attempt = async (steps: readonly Step[]): Promise<boolean> => {
    const ran = steps.length < shortest.length && hasTime() ? await replay(steps) : undefined;
    shortest = ran ?? shortest;
    return ran !== undefined;
  };
  await attempt(keepCauses(failed));
  for (let size = Math.floor(shortest.length / 2); size > 0; size = Math.floor(size / 2)) {
    for (let at = 0; at < shortest.length;) {
      if (!(await attempt(shortest.toSpliced(at, size)))) at += size;
    }
  }
  return shortest;
}
