/**
 * Keeps the artifacts of work that has no job, such as an import. The grace period does
 * not protect these artifacts, because pruning and a full disk skip that period.
 */
export class ArtifactHolds {
  readonly #holds = new Set<{ readonly ids: ReadonlySet<string>; readonly work: string }>();

  /**
   * The artifacts need not exist yet.
   * @param work such as `import`
   * @returns the function that ends the hold, and may be called twice
   */
  hold(artifactIds: Iterable<string>, work: string): () => void {
    const hold = { ids: new Set(artifactIds), work };
    this.#holds.add(hold);
    return () => void this.#holds.delete(hold);
  }

  findWork(artifactId: string): string | undefined {
    for (const { ids, work } of this.#holds) if (ids.has(artifactId)) return work;
    return undefined;
  }

  list(): string[] {
    return [...this.#holds].flatMap(({ ids }) => [...ids]);
  }
}
