/** Counts entries by status as they change, so that reading the totals needs no pass over them. */
import { replicaState } from "../template/replica.ts";
import type { Entry, EntryKind, EntryValues } from "./entry.ts";

/** For each counted kind, the field that divides its entries further. */
const GROUP_FIELDS = {
  template: "kind",
  job: "operation",
  replica: undefined,
  artifact: undefined,
} as const satisfies Partial<Record<EntryKind, string | undefined>>;

export type CountedKind = keyof typeof GROUP_FIELDS;

export interface StatusCount {
  /** The status as the API shows it. */
  readonly status: string;
  /** The `kind` of templates or the `operation` of jobs; otherwise empty. */
  readonly group: string;
  readonly count: number;
  /** The sum of the sizes of artifacts; otherwise 0. */
  readonly bytes: number;
}

interface Counted {
  readonly status: string;
  readonly kind?: string;
  readonly operation?: string;
  readonly ext4_size_bytes?: number;
}

type Total = { -readonly [Field in keyof StatusCount]: StatusCount[Field] };

export class StatusCounts {
  readonly #totals = new Map(Object.keys(GROUP_FIELDS).map((kind) => [kind, [] as Total[]]));

  /** Adds an entry to the totals, or takes it out. Ignores tombstones and other kinds. */
  add(entry: Entry, by: 1 | -1): void {
    const totals = this.#totals.get(entry.kind);
    if (totals === undefined || entry.value === undefined) return;
    const value = entry.value as Counted;
    const status =
      entry.kind === "replica" ? replicaState(entry.value as EntryValues["replica"]) : value.status;
    const field = GROUP_FIELDS[entry.kind as CountedKind];
    const group = (field && value[field]) ?? "";
    let total = totals.find((total) => total.status === status && total.group === group);
    if (total === undefined) totals.push((total = { status, group, count: 0, bytes: 0 }));
    total.count += by;
    if (entry.kind === "artifact") total.bytes += by * (value.ext4_size_bytes ?? 0);
  }

  list(kind: CountedKind): StatusCount[] {
    const totals = this.#totals.get(kind) ?? [];
    return totals.filter(({ count }) => count > 0).map((total) => ({ ...total }));
  }
}
