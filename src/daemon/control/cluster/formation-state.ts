/** Tells the rest of the daemon whether this node waits for its cluster, and for what. */
import { AppError, type ClusterWarning } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";
import { hasOwnRecords, isOwnRecord } from "./own-records.ts";

/** Lasts as long as the process: a node that has left joins no cluster by itself. */
export interface Departure {
  hasLeft: boolean;
}

export interface FormationStateDeps extends NodeDeps<"nodeId" | "members"> {
  readonly hasSecret: boolean;
  readonly departure: Departure;
}

export class FormationState {
  /** Set once the node asks its peers. */
  findObstacle: () => string | undefined = () => undefined;
  /** Set by the worker that brings this node back. See `FormationDeps`. */
  onLaterMember: (peer: string) => void = () => undefined;
  /** Set while the secret's file cannot be used. */
  secretWarning: ClusterWarning | undefined;
  readonly #deps: FormationStateDeps;

  constructor(deps: FormationStateDeps) {
    this.#deps = deps;
  }

  get hasLeft(): boolean {
    return this.#deps.departure.hasLeft;
  }

  noteLeft(): void {
    this.#deps.departure.hasLeft = true;
  }

  /** Completes "waits for". Undefined for a member, a node without a secret, and one that has left. */
  waitingFor(): string | undefined {
    const { hasSecret, members } = this.#deps;
    if (!hasSecret || this.hasLeft || members.config() !== undefined) return undefined;
    return this.findObstacle() ?? "the first responses of its peers";
  }

  /**
   * A waiting node that has own records continues as the lone node that it was, because it never
   * drops them by itself.
   * @throws AppError waiting_for_cluster on any other waiting node
   */
  assertTakesChanges(records: Records): void {
    const obstacle = this.waitingFor();
    if (obstacle === undefined || hasOwnRecords(records)) return;
    throw new AppError(
      "waiting_for_cluster",
      `${this.#deps.nodeId} takes no changes until it is in a cluster, and waits for ${obstacle}`,
    );
  }

  /** Refuses a waiting node its first own record, which would keep it from joining. */
  guard(records: Records): Records {
    if (!this.#deps.hasSecret) return records;
    return {
      ...records,
      update: (kind, id, change, options) =>
        records.update(
          kind,
          id,
          (current) => {
            const next = change(current);
            if (next && (kind === "tag" || isOwnRecord(kind, next)))
              this.assertTakesChanges(records);
            return next;
          },
          options,
        ),
    };
  }
}
