/** Converts rows of registers between disk and network, and merges them. */
import {
  isHigher,
  isSameBallot,
  latestAccepted,
  type Accepted,
  type Ballot,
  type RegisterRow,
} from "../../domain/index.ts";
import type { WireAccepted, WireBallot } from "./messages.ts";

export const toBallot = ([counter, node]: WireBallot): Ballot => ({ counter, node });
export const fromBallot = ({ counter, node }: Ballot): WireBallot => [counter, node];
export const toAccepted = ({ b, n, x }: WireAccepted): Accepted => ({
  ballot: toBallot(b),
  version: n,
  ...(x === undefined ? {} : { value: x }),
});
export const fromAccepted = ({ ballot, version, value }: Accepted): WireAccepted => ({
  b: fromBallot(ballot),
  n: version,
  ...(value === undefined ? {} : { x: value }),
});

/** A row of another voter. A bare row has a value that was not requested. */
export interface HeldRow extends RegisterRow {
  readonly isBare: boolean;
}
export type Dump = ReadonlyMap<string, HeldRow>;

export interface StoredRow {
  readonly p: WireBallot;
  readonly a: WireAccepted;
  readonly in?: number;
}

export const dumpKeys = (dumps: readonly Dump[]): ReadonlySet<string> =>
  new Set(dumps.flatMap((dump) => [...dump.keys()]));

export const toStored = ({ promised, accepted, acceptedIn }: RegisterRow): StoredRow => ({
  p: fromBallot(promised),
  a: fromAccepted(accepted),
  ...(acceptedIn === undefined ? {} : { in: acceptedIn }),
});

export const fromStored = ({ p, a, in: acceptedIn }: StoredRow): RegisterRow => ({
  promised: toBallot(p),
  accepted: toAccepted(a),
  ...(acceptedIn === undefined ? {} : { acceptedIn }),
});

export interface Merged {
  readonly row: RegisterRow;
  /** Dump that has the value, if it was left out. */
  readonly from?: Dump;
}

/**
 * Returns the highest ballot and promise of all rows.
 * @param own this voter's row, and other knowledge about the register
 */
export function merge(
  key: string,
  { own, known }: { readonly own: RegisterRow | undefined; readonly known: Accepted },
  dumps: readonly Dump[],
): Merged {
  const held = dumps.flatMap((dump) => dump.get(key) ?? []);
  // Own rows come first: equal ballots have the same value, and here it is known.
  const rows = own === undefined ? held : [own, ...held];
  const accepted = latestAccepted(rows.map((row) => row.accepted));
  const promised = rows.reduce(
    (best, row) => (isHigher(row.promised, best) ? row.promised : best),
    accepted.ballot,
  );
  if (own?.accepted === accepted && isSameBallot(own.promised, promised)) return { row: own };
  const from = dumps.find((dump) => dump.get(key)?.accepted === accepted);
  if (from?.get(key)?.isBare !== true) return { row: { promised, accepted } };
  // The value was agreed on while a node was not in a cluster, and was replicated since. Each
  // version has one value.
  const isKnown = isSameBallot(known.ballot, accepted.ballot) && known.version === accepted.version;
  return isKnown ? { row: { promised, accepted: known } } : { row: { promised, accepted }, from };
}
