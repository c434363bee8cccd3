/** Records what the cluster has reported to its users, and so what it may show from now on. */

export const ABSENT = "absent";
export const PRESENT = "present";

/** `refused` changes nothing. `unknown` may take effect, also much later. */
export type Outcome = "done" | "refused" | "unknown";

/** The values that each subject may have. Only one change of a subject runs at a time. */
export class Possible {
  readonly #values = new Map<string, Set<string>>();

  note(id: string, value: string, outcome: Outcome): void {
    const values = new Set(outcome === "done" ? [] : this.of(id));
    if (outcome !== "refused") values.add(value);
    this.#values.set(id, values);
  }

  of(id: string): string[] {
    return [...(this.#values.get(id) ?? [ABSENT])];
  }

  /** Reports whether the subject can have no other value. */
  is(id: string, value: string): boolean {
    return this.of(id).every((one) => one === value);
  }

  ids(): string[] {
    return [...this.#values.keys()];
  }

  /** Lists the subjects that may exist. */
  living(): string[] {
    return this.ids().filter((id) => !this.is(id, ABSENT));
  }
}

export class Ledger {
  /** Templates that were READY, and snapshots: PRESENT or ABSENT. */
  readonly templates = new Possible();
  /** The value of each template's label `mark`. */
  readonly labels = new Possible();
  /** The template of each tag. */
  readonly tags = new Possible();
  /** The status of each sandbox. */
  readonly sandboxes = new Possible();
  /** The word that each sandbox and snapshot has in its memory. */
  readonly words = new Possible();
  /** The node of each sandbox, and the first one of each snapshot. */
  readonly homes = new Map<string, string>();
  /**
   * The template or snapshot of each sandbox that all nodes have heard of. A later sandbox may have
   * been started on a node that was cut off, and can't prevent a deletion.
   */
  readonly bases = new Map<string, string>();
  /** The template of each accepted job. */
  readonly jobs = new Map<string, string>();
  /** Templates that a deletion may have reached. Their jobs go with them. */
  readonly doomed = new Set<string>();
  /**
   * Damaged artifacts, as `NODE DIGEST`, with the time by which the node must have checked them.
   */
  readonly flipped = new Map<string, number>();
  /** Snapshots, as `NODE ID`, with the key in `flipped` of an artifact that shares their file. */
  readonly sharing: (readonly [snapshot: string, copy: string])[] = [];
  /** Responses that were wrong when they were given. */
  readonly wrong: string[] = [];

  /** Reports whether the node's copy of the snapshot is still waiting for its repair. */
  isDamaged(node: string, id: string): boolean {
    return this.sharing.some(([one, copy]) => one === `${node} ${id}` && this.flipped.has(copy));
  }

  /** Notes that a host has lost its processes. */
  rebooted(node: string): void {
    for (const id of this.sandboxes.living()) {
      if (this.homes.get(id) === node) this.sandboxes.note(id, "STOPPED", "unknown");
    }
  }
}
