/** Tells the rest of the daemon whether this node waits for its cluster, and for what. */
import { AppError, type ClusterWarning, errorText, timestampNow } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";
import { hasOwnRecords, isOwnRecord } from "./own-records.ts";

/** Lasts as long as the process: a node that has left joins no cluster by itself. */
export interface Departure {
  hasLeft: boolean;
}

export interface FormationStateDeps extends NodeDeps<"nodeId" | "members" | "clock"> {
  readonly hasSecret: boolean;
  readonly departure: Departure;
}

export class FormationState {
  /** Set while the secret's file cannot be used. */
  secretWarning: ClusterWarning | undefined;
  readonly #deps: FormationStateDeps;
  readonly #laterMemberListeners = new Set<(peer: string) => void>();
  #obstacle = "the first responses of its peers";

  constructor(deps: FormationStateDeps) {
    this.#deps = deps;
  }

  get hasLeft(): boolean {
    return this.#deps.departure.hasLeft;
  }

  noteLeft(): void {
    this.#deps.departure.hasLeft = true;
  }

  noteObstacle(obstacle: string): void {
    this.#obstacle = obstacle;
  }

  /** See `FormationDeps.onLaterMember`. */
  noteLaterMember(peer: string): void {
    for (const listener of this.#laterMemberListeners) listener(peer);
  }

  onLaterMember(listener: (peer: string) => void): () => void {
    this.#laterMemberListeners.add(listener);
    return () => void this.#laterMemberListeners.delete(listener);
  }

  async checkSecret(readSecret: () => Promise<string>): Promise<void> {
    const { nodeId, clock } = this.#deps;
    this.secretWarning = await readSecret().then(
      () => undefined,
      (error: unknown) => ({
        code: "config_invalid",
        node_id: nodeId,
        detail: errorText(error),
        advice: "repair the file; until then no node can join through this node",
        since: this.secretWarning?.since ?? timestampNow(clock),
      }),
    );
  }

  /**
   * Says what the node waits for if it must neither ask nor answer its peers.
   * @param isMember whether the data folder has a cluster's file
   */
  async findLocalObstacle(
    isMember: boolean,
    findMissingMount: () => Promise<string | undefined>,
  ): Promise<string | undefined> {
    if (isMember) {
      // A member whose configuration is unreadable must not respond as an empty node.
      const hasConfig = this.#deps.members.config() !== undefined;
      return hasConfig ? undefined : "its cluster's configuration, which its catalog lacks";
    }
    // As an empty node it would replace its own member. The mount restarts the daemon.
    const point = await findMissingMount();
    return point && `its disk at ${point}, which /etc/fstab names, to be mounted`;
  }

  /** Completes "waits for". Undefined for a member, a node without a secret, and one that has left. */
  waitingFor(): string | undefined {
    const { hasSecret, members } = this.#deps;
    if (!hasSecret || this.hasLeft || members.config() !== undefined) return undefined;
    return this.#obstacle;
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
