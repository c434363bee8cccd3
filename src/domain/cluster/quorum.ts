/**
 * Registers that hold one value each, agreed by a majority of voters: the steps of CASPaxos
 * (Rystsov 2018) as pure functions.
 */

/** Ordered by counter, then by node, so that two nodes never use the same ballot. */
export interface Ballot {
  readonly counter: number;
  readonly node: string;
}

/** Lower than every ballot in use. Values that a lone node wrote have it. */
export const NO_BALLOT: Ballot = { counter: 0, node: "" };

/**
 * Lower than every ballot made from a clock. A proposer that has just invented a register's name
 * uses it for the first write: nothing can have been accepted below it, so no prepare phase is
 * needed.
 */
const FIRST_COUNTER = 1;

/** The ballot for that first write. Only the proposer that invented the name may use it, once. */
export const firstBallot = (node: string): Ballot => ({ counter: FIRST_COUNTER, node });

export const isHigher = (a: Ballot, b: Ballot): boolean =>
  a.counter > b.counter || (a.counter === b.counter && a.node > b.node);

export const isSameBallot = (a: Ballot, b: Ballot): boolean =>
  a.counter === b.counter && a.node === b.node;

export interface Accepted {
  readonly ballot: Ballot;
  /** Version of the entry; 0 when the register was never written. */
  readonly version: number;
  /** Absent for a tombstone and for a register that was never written. */
  readonly value?: unknown;
}

/** The durable state of a voter for one register. A voter that forgot it could break a promise. */
export interface RegisterRow {
  readonly promised: Ballot;
  readonly accepted: Accepted;
  /**
   * Number of the voter configuration in which this voter accepted the value. Absent when the voter
   * copied it from another voter, or a lone node wrote it. Copies on a majority don't make a value
   * chosen: a voter outside of that majority may hold a value with a higher ballot.
   */
  readonly acceptedIn?: number;
}

export const EMPTY_ROW: RegisterRow = {
  promised: NO_BALLOT,
  accepted: { ballot: NO_BALLOT, version: 0 },
};

export type Step =
  | { readonly ok: true; readonly row: RegisterRow }
  | { readonly ok: false; readonly promised: Ballot };

/** Promises to accept nothing below `ballot`. */
export function prepareStep(row: RegisterRow, ballot: Ballot): Step {
  if (!isHigher(ballot, row.promised)) return { ok: false, promised: row.promised };
  return { ok: true, row: { ...row, promised: ballot } };
}

/**
 * Accepts a value under configuration `number`, and at the same time promises `next` to its
 * proposer. With that promise from a majority the proposer may write again without a prepare phase,
 * because no other value can have been accepted in between.
 */
export function acceptStep(
  row: RegisterRow,
  accepted: Accepted,
  next: Ballot,
  number: number,
): Step {
  if (isHigher(row.promised, accepted.ballot)) return { ok: false, promised: row.promised };
  // Two nodes invented the same name after all. The existing value needs a proposer that prepares.
  if (accepted.ballot.counter === FIRST_COUNTER && row.accepted.version > 0) {
    return { ok: false, promised: row.promised };
  }
  return { ok: true, row: { promised: next, accepted, acceptedIn: number } };
}

/** Picks the value that a proposer must continue from: the one with the highest ballot. */
export function latestAccepted(responses: readonly Accepted[]): Accepted {
  return responses.reduce(
    (best, response) =>
      isHigher(response.ballot, best.ballot) ||
      (isSameBallot(response.ballot, best.ballot) && response.version > best.version)
        ? response
        : best,
    EMPTY_ROW.accepted,
  );
}

export const majoritySize = (voters: number): number => Math.floor(voters / 2) + 1;
