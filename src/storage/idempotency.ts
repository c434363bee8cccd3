/**
 * Stores the responses of mutations by Idempotency-Key. A running request is tracked in memory: a
 * crash ends the request, and so releases its key. Only `noteBegun` leaves a trace of such a request.
 */
import { hash } from "node:crypto";
import {
  AppError,
  LIMITS,
  FairShares,
  projectField,
  type Catalog,
  type Clock,
  type LocalTable,
} from "../domain/index.ts";

export type IdempotencyState =
  { readonly state: "new" } | { readonly state: "replay"; readonly answer: unknown };

export interface IdempotencyStore {
  /**
   * @param key `CALLER HEADER`; the header has no blanks.
   * @param bodyHash covers the request's method, path and body.
   * @param address the one that the client has used, if other nodes may have it too
   * @throws AppError idempotency_mismatch, idempotency_in_progress, idempotency_answer_dropped
   */
  begin(key: string, bodyHash: string, address?: string): Promise<IdempotencyState>;
  /** Like `begin`, among the requests to that address, and without taking the key. */
  find(key: string, bodyHash: string, address: string): Promise<IdempotencyState>;
  /**
   * Lets `findOutcome` know of the request, even if it never finishes. Valid as `finish`.
   * A full disk must not prevent a deletion, so the key is then known until the daemon ends.
   * @param options.sync also after a power cut
   */
  noteBegun(key: string, options: { readonly sync: boolean }): Promise<void>;
  /**
   * Tells what has become of the key's request, without taking the key.
   * @throws AppError idempotency_in_progress, idempotency_answer_dropped;
   *   idempotency_outcome_unknown if it has begun and not finished
   */
  findOutcome(key: string): Promise<IdempotencyState>;
  /**
   * Stores the response (any JSON value) for replays. Valid only after `begin` returned "new".
   * @param project the caller's project, whose tokens share one part of the space
   * @param options.sync false if a power cut may lose the response
   */
  finish(
    key: string,
    response: unknown,
    project?: string,
    options?: { readonly sync: boolean },
  ): Promise<void>;
  /** Releases the key of a request that failed without effect. */
  abandon(key: string): void;
  /** Drops expired responses; returns how many. */
  sweep(): Promise<number>;
}

interface StoredResponse {
  readonly body_hash: string;
  readonly at: number;
  readonly answer: unknown;
  readonly project?: string | undefined;
  readonly address?: string | undefined;
  /** The response was too large to be kept any longer. */
  readonly dropped?: boolean;
  /** The request has begun, and has no response. */
  readonly unfinished?: boolean;
}

/** Smaller responses are kept until they expire. */
const LARGE_CHARACTERS = 16 * 1024;

const isStoredResponse = (row: unknown): row is StoredResponse =>
  typeof row === "object" &&
  row !== null &&
  "body_hash" in row &&
  "at" in row &&
  typeof row.at === "number";

/** Clients choose their keys, which may contain anything. */
const sha256 = (text: string): string => hash("sha256", text, "hex");

/** A row's key begins with this many characters that are equal for all rows of one caller. */
const CALLER_CHARACTERS = 16;

function rowKey(key: string): string {
  const caller = key.slice(0, key.lastIndexOf(" ") + 1);
  return sha256(caller).slice(0, CALLER_CHARACTERS) + sha256(key);
}

function assertSame(a: string, b: string): void {
  if (a !== b) throw new AppError("idempotency_mismatch");
}

function refuseRunning(running: string, bodyHash: string): never {
  assertSame(running, bodyHash);
  throw new AppError("idempotency_in_progress");
}

function toReplay(row: StoredResponse, bodyHash: string): IdempotencyState {
  assertSame(row.body_hash, bodyHash);
  if (row.dropped !== true) return { state: "replay", answer: row.answer };
  const at = new Date(row.at).toISOString();
  throw new AppError(
    "idempotency_answer_dropped",
    `this request was carried out at ${at}, and its response was too large to be kept`,
  );
}

/** @param toOtherRowKey names a second row in which the response to a request may be stored */
export function createIdempotencyStore(
  catalog: Catalog,
  clock: Clock,
  toOtherRowKey?: (key: string) => string,
): IdempotencyStore {
  const table = catalog.table("idempotency");
  const running = new Map<string, Pick<StoredResponse, "body_hash" | "address">>();
  /** When each request began whose beginning could not be stored. */
  const unstored = new Map<string, number>();
  const large = new LargeResponses(table);
  const isFresh = (row: StoredResponse): boolean => clock.now() - row.at < LIMITS.idempotencyTtlMs;
  const isReplayable = (row: unknown): row is StoredResponse =>
    isStoredResponse(row) && isFresh(row) && row.unfinished !== true;
  const put = (id: string, value: StoredResponse, sync: boolean) =>
    catalog.merge([], { local: [{ table: "idempotency", key: id, value }], sync });
  const requireRunning = (id: string) => {
    const request = running.get(id);
    if (request !== undefined) return request;
    throw new AppError("internal", "the idempotency key is not running");
  };

  /** The hash covers the caller, so another caller's row never fits. */
  const readOtherRow = async (key: string, bodyHash: string): Promise<unknown> => {
    const row = toOtherRowKey && (await table.get(toOtherRowKey(key)));
    return isStoredResponse(row) && row.body_hash === bodyHash ? row : undefined;
  };

  return {
    async begin(key, bodyHash, address) {
      const id = rowKey(key);
      const other = running.get(id);
      if (other !== undefined) refuseRunning(other.body_hash, bodyHash);
      // Before the first await, so that only one of two equal requests is new.
      running.set(id, { body_hash: bodyHash, ...(address !== undefined && { address }) });
      let isNew = false;
      try {
        const row = (await table.get(id)) ?? (await readOtherRow(key, bodyHash));
        if (isReplayable(row)) return toReplay(row, bodyHash);
        isNew = true;
        return { state: "new" };
      } finally {
        if (!isNew) running.delete(id);
      }
    },
    async find(key, bodyHash, address) {
      const id = rowKey(key);
      // Read first, because a request stops running only after its row is written.
      const other = running.get(id);
      const row = await table.get(id);
      if (isReplayable(row) && row.address === address) return toReplay(row, bodyHash);
      if (other?.address === address) refuseRunning(other.body_hash, bodyHash);
      return { state: "new" };
    },
    async noteBegun(key, { sync }) {
      const id = rowKey(key);
      const value = { ...requireRunning(id), at: clock.now(), answer: null, unfinished: true };
      await put(id, value, sync).catch(() => unstored.set(id, value.at));
    },
    async findOutcome(key) {
      const id = rowKey(key);
      const wasRunning = running.has(id);
      const row = await table.get(id);
      if (isReplayable(row)) return toReplay(row, row.body_hash);
      if (wasRunning || running.has(id)) throw new AppError("idempotency_in_progress");
      if (row !== undefined || unstored.has(id)) throw new AppError("idempotency_outcome_unknown");
      return { state: "new" };
    },
    async finish(key, response, project, { sync } = { sync: true }) {
      const id = rowKey(key);
      const request = requireRunning(id);
      try {
        const row = { ...request, at: clock.now(), answer: response ?? null };
        await put(id, { ...row, ...projectField({ project }) }, sync);
        await large.added(toLargeRow(id, { ...row, project }));
      } finally {
        running.delete(id);
      }
    },
    abandon(key) {
      running.delete(rowKey(key));
    },
    async sweep() {
      for (const [id, at] of unstored)
        if (clock.now() - at >= LIMITS.idempotencyTtlMs) unstored.delete(id);
      let dropped = 0;
      for await (const [id, row] of table.range()) {
        if (isStoredResponse(row) && isFresh(row)) continue;
        await table.delete(id);
        await large.removed(id);
        dropped++;
      }
      return dropped;
    },
  };
}

interface LargeRow {
  readonly id: string;
  /** The project, or the caller for those of the operator. */
  readonly owner: string;
  readonly at: number;
  readonly size: number;
}

/** Returns undefined for a small response. */
function toLargeRow(id: string, { answer, at, project }: StoredResponse): LargeRow | undefined {
  const size = JSON.stringify(answer).length;
  const owner = project ?? `/${id.slice(0, CALLER_CHARACTERS)}`;
  return size < LARGE_CHARACTERS ? undefined : { id, owner, at, size };
}

type Shares = FairShares<string, undefined>;

/** Bounds the space of large responses: a client may send many large requests with a key each. */
class LargeResponses {
  readonly #table: LocalTable;
  #shares: Promise<Shares> | undefined;

  constructor(table: LocalTable) {
    this.#table = table;
  }

  async added(row: LargeRow | undefined): Promise<void> {
    if (row === undefined) return;
    this.#shares ??= this.#read().catch((error: unknown) => {
      // The catalog can't be read while it is reopened. The next response tries again.
      this.#shares = undefined;
      throw error;
    });
    await this.#add(await this.#shares, row);
  }

  async removed(id: string): Promise<void> {
    (await this.#shares)?.delete(id);
  }

  async #add(shares: Shares, { id, owner, size }: LargeRow): Promise<void> {
    for (const { key } of shares.set(owner, id, undefined, size)) {
      const row = await this.#table.get(key);
      if (isStoredResponse(row))
        await this.#table.put(key, { ...row, answer: null, dropped: true });
    }
  }

  async #read(): Promise<Shares> {
    const found: LargeRow[] = [];
    for await (const [id, row] of this.#table.range()) {
      const large = isStoredResponse(row) ? toLargeRow(id, row) : undefined;
      if (large !== undefined) found.push(large);
    }
    const shares: Shares = new FairShares(LIMITS.idempotencyBytes);
    for (const row of found.sort((a, b) => a.at - b.at)) await this.#add(shares, row);
    return shares;
  }
}
