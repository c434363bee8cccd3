/** Selects responses of voters that may count together, see comparing.ts. */
export interface Vote {
  readonly voter: string;
  /** Voters that this one was not compared with yet. */
  readonly unmet: readonly string[];
}

/** Returns at least `needed` votes of which no two exclude each other, or undefined. */
export function together<T extends Vote>(votes: readonly T[], needed: number): T[] | undefined {
  if (needed === 0) return [];
  const haveMet = (a: Vote, b: Vote): boolean =>
    !a.unmet.includes(b.voter) && !b.unmet.includes(a.voter);
  for (const first of votes) {
    const group = [first];
    for (const vote of votes) {
      if (vote !== first && group.every((other) => haveMet(other, vote))) group.push(vote);
    }
    if (group.length >= needed) return group;
  }
  return undefined;
}
