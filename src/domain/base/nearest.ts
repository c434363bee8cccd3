/** Finds what a mistyped name was meant to be. */

/**
 * Returns the name that is nearest to the mistyped name, if their edit distance is within the
 * limit.
 */
export function nearest(mistyped: string, names: readonly string[], max = 3): string | undefined {
  const [near] = names
    .map((name) => ({ name, distance: editDistance(mistyped, name) }))
    .sort((a, b) => a.distance - b.distance);
  const isNear = near !== undefined && near.distance <= Math.min(max, mistyped.length / 2);
  return isNear ? near.name : undefined;
}

function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const change = (row[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(change, (row[j] as number) + 1, (next[j - 1] as number) + 1));
    }
    row = next;
  }
  return row[b.length] as number;
}
