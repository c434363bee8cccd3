/** Sends a voter's registers page by page to voters that take them over. */
import type { RegisterRow } from "../../domain/index.ts";
import type { RegisterResponse, RegisterRequest, WireRow } from "./messages.ts";
import { fromAccepted, fromBallot } from "./rows.ts";

export type DumpRequest = NonNullable<RegisterRequest["dump"]>;
export type DumpPage = Pick<RegisterResponse, "rows" | "next">;

/** Size of a page in characters, so that it fits into a frame and a short turn. */
const PAGE_CHARACTERS = 100_000;
/** Upper limit for a row without its names and value. */
const ROW_CHARACTERS = 120;

export interface DumpSource {
  /** Sorted. */
  keys(): readonly string[];
  row(key: string): RegisterRow;
}

export class DumpPages {
  /** Sorted keys of each dump in progress, by the requesting node. */
  readonly #underWay = new Map<
    string,
    { readonly number: number; readonly keys: readonly string[] }
  >();

  page(
    from: string,
    number: number,
    { after, bare = false, keys: only }: DumpRequest,
    source: DumpSource,
  ): DumpPage {
    const known = this.#underWay.get(from);
    const isSame = known?.number === number && after !== "";
    const keys = only ?? (isSame ? known.keys : source.keys());
    if (only === undefined) this.#underWay.set(from, { number, keys });
    const rows: WireRow[] = [];
    let characters = 0;
    let at = after === "" ? 0 : keys.indexOf(after) + 1;
    for (; at < keys.length && characters < PAGE_CHARACTERS; at++) {
      const key = keys[at] as string;
      const { promised, accepted } = source.row(key);
      const { value, ...head } = accepted;
      const isBare = bare && value !== undefined;
      const a = fromAccepted(isBare ? head : accepted);
      const row = { k: key, p: fromBallot(promised), a, ...(isBare ? { bare } : {}) };
      const text = isBare ? [key, promised.node, head.ballot.node].join() : JSON.stringify(row);
      characters += text.length + ROW_CHARACTERS;
      rows.push(row);
    }
    if (at < keys.length) return { rows, next: keys[at - 1] };
    if (only === undefined) this.#underWay.delete(from);
    return { rows };
  }
}
