/** Writes the records that decide moves, and removes those that are no longer needed. */
import {
  LIMITS,
  abortMove,
  commitMove,
  errorText,
  isCommitted,
  isNodeHolder,
  openMove,
  listCarriedIds,
  type MoveTicket,
  type OwnerRecord,
} from "../../../../domain/index.ts";
import type { Cluster } from "../../../../gossip/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { clockWarning } from "../../records/agreement.ts";

export interface OwnerDeps extends NodeDeps<"clock" | "log" | "catalog" | "records" | "nodes"> {
  readonly cluster: Pick<Cluster, "members" | "admission" | "warnings">;
}

/** A subject that outlives more nodes than this forgets those that will not return. */
const MAX_FORMER_OWNERS = 16;

export class OwnerRecords {
  /** This node's moves that have not ended, in either direction: record ids by move id. */
  readonly #held = new Map<string, string>();
  readonly #deps: OwnerDeps;

  constructor(deps: OwnerDeps) {
    this.#deps = deps;
  }

  /**
   * Prevents that the record is swept, and that another move of its subject begins on this node.
   */
  hold({ move_id, record_id }: Pick<MoveTicket, "move_id" | "record_id">): void {
    this.#held.set(move_id, record_id);
  }

  release({ move_id }: Pick<MoveTicket, "move_id">): void {
    this.#held.delete(move_id);
  }

  isBusy = (recordId: string): boolean => [...this.#held.values()].includes(recordId);

  /** @throws AppError no_quorum, fenced */
  async open(move: MoveTicket): Promise<void> {
    await this.update(move.record_id, (record) => openMove(record, move));
  }

  /** @returns false if the move was aborted @throws AppError no_quorum: it may be committed */
  async commit(move: MoveTicket): Promise<boolean> {
    const record = await this.update(move.record_id, (now) => commitMove(now, move));
    return isCommitted(record, move, this.#deps.nodes.self);
  }

  /**
   * Aborts the move unless it is decided.
   * @returns whether it was committed
   * @throws AppError no_quorum
   */
  async decide(move: MoveTicket): Promise<boolean> {
    const { records, nodes } = this.#deps;
    // A commit is never taken back, so a known one needs no quorum.
    const known = records.get("owner", move.record_id);
    if (isCommitted(known, move, nodes.self)) return true;
    const record = await this.update(move.record_id, (now) => abortMove(now, move), true);
    return isCommitted(record, move, nodes.self);
  }

  /**
   * Confirms that this node's stale copies are gone, and deletes the records of what it no longer
   * has. Never rejects.
   * @param listOwn returns the ids of the records of what this node has
   */
  async sweep(listOwn: () => ReadonlySet<string>): Promise<void> {
    const { catalog, records, log } = this.#deps;
    const ids = listCarriedIds(catalog, "owner");
    if (ids.length === 0) return;
    const own = listOwn();
    for (const id of ids) {
      try {
        await this.#excludeOverdue(id, records.get("owner", id), own);
        if (this.#tidy(id, records.get("owner", id), own) === undefined) continue;
        await this.update(id, (record) => this.#tidy(id, record, listOwn()));
      } catch (error) {
        log.debug("an owner record could not be tidied yet", { id, reason: errorText(error) });
      }
    }
  }

  /** Returns when the node was removed, if it may still return by itself. */
  #findAbsenceMs(nodeId: string): number | undefined {
    const { absent = {}, removed = {} } = this.#deps.cluster.members.config() ?? {};
    const removal = Object.keys(absent)
      .map((peer) => removed[peer])
      .find((removal) => removal?.node_id === nodeId);
    return removal && Date.parse(removal.at);
  }

  /**
   * Makes the removal of an absent node final when a record has waited long enough for that node.
   * Without the record, the node's return would bring a deleted subject back.
   */
  async #excludeOverdue(
    id: string,
    record: OwnerRecord | undefined,
    own: ReadonlySet<string>,
  ): Promise<void> {
    const { cluster, clock, log } = this.#deps;
    if (record === undefined) return;
    if (!this.#isUnused(id, record, own) && record.stale.length <= MAX_FORMER_OWNERS) return;
    for (const node of record.stale) {
      const absentMs = clock.now() - (this.#findAbsenceMs(node) ?? Infinity);
      if (absentMs < LIMITS.deletionKeptMs || clockWarning(this.#deps) !== "") continue;
      await cluster.admission.forgetAbsent(node);
      log.warn("a node has been away for too long to join again by itself", { node });
    }
  }

  /** Reports whether only former owners may still need the record. */
  #isUnused(id: string, record: OwnerRecord, own: ReadonlySet<string>): boolean {
    const { nodes } = this.#deps;
    const { node_id, epoch, saved, saving } = record;
    if (saved?.holders.some((holder) => !isNodeHolder(holder) || nodes.isMember(holder)))
      return false;
    if (node_id !== nodes.self) return !nodes.isMember(node_id);
    return !own.has(id) || (epoch === 0 && saving === undefined && saved === undefined);
  }

  #tidy(
    id: string,
    record: OwnerRecord | undefined,
    own: ReadonlySet<string>,
  ): OwnerRecord | null | undefined {
    const { nodes } = this.#deps;
    if (record === undefined || this.isBusy(id)) return undefined;
    const { superseded, deleted_by } = record;
    // If the subject was taken over or deleted in this node's absence, `StaleCopies` still needs the
    // record to end the local copy.
    const isOutdated =
      deleted_by !== undefined || superseded?.some(({ node_id }) => node_id === nodes.self);
    if (own.has(id) && isOutdated) return undefined;
    const stale = record.stale.filter(
      (nodeId) =>
        nodeId !== nodes.self &&
        (nodes.isMember(nodeId) || this.#findAbsenceMs(nodeId) !== undefined),
    );
    const isOwner = record.node_id === nodes.self;
    if (this.#isUnused(id, record, own) && stale.length === 0) return null;
    const isTooLong = isOwner && record.stale.length > Math.max(MAX_FORMER_OWNERS, stale.length);
    if (record.stale.includes(nodes.self) || isTooLong) {
      const left = superseded?.filter(({ node_id }) => stale.includes(node_id));
      return { ...record, stale, ...(left && { superseded: left }) };
    }
    return isOwner && record.open !== undefined
      ? abortMove(record, { move_id: record.open })
      : undefined;
  }

  /** Reads from a quorum. @throws AppError no_quorum */
  read = (id: string): Promise<OwnerRecord | undefined> => this.update(id, () => undefined);

  /**
   * Makes one compare-and-set. `change` returns null to delete the record, and undefined to leave
   * it.
   * @param everywhere writes even an unchanged record, to overrule a commit that has found no
   * quorum
   * @throws AppError no_quorum
   */
  update(
    id: string,
    change: (record: OwnerRecord | undefined) => OwnerRecord | null | undefined,
    everywhere = false,
  ): Promise<OwnerRecord | undefined> {
    return this.#deps.records.update("owner", id, change, { everywhere });
  }
}
