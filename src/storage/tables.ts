/**
 * Local tables: rows of this node only. Reads go to disk, and writes through the catalog's writer.
 */
import {
  isAppError,
  type LocalTable,
  type LocalTableName,
  type LocalWrite,
} from "../domain/index.ts";
import { ROW_VERSION, jsonCodec } from "./codec.ts";
import type { Database, KeyRange, Operation } from "./database.ts";
import { TABLE_SPACES, assertKeyPart, keyWithoutSpace, spaceKey, spaceRange } from "./spaces.ts";

export interface TablePorts {
  /** The database while it is open. @throws AppError catalog_unavailable, catalog_degraded */
  database(): Database;
  write(writes: readonly LocalWrite[]): Promise<unknown>;
  /** Moves an unreadable row to quarantine; it then reads as missing. */
  quarantine(key: string, error: unknown): Promise<void>;
}

/** @throws AppError invalid_request for a key that cannot be stored, internal for a value */
export function localOperation({ table, key, value }: LocalWrite): Operation {
  assertKeyPart(key, `key of table ${table}`);
  const at = spaceKey(TABLE_SPACES[table], key);
  return value === undefined
    ? { type: "del", key: at }
    : { type: "put", key: at, value: jsonCodec.encode(value) };
}

const CURRENT = `${ROW_VERSION}:`;

type RangeOptions = NonNullable<Parameters<LocalTable["range"]>[0]>;

function keyRange(table: LocalTableName, options: RangeOptions): KeyRange {
  const space = TABLE_SPACES[table];
  const { gte, lt } = spaceRange(space, options.prefix ?? "");
  const reverse = options.reverse === true;
  if (options.after === undefined) return { gte, lt, reverse };
  const after = spaceKey(space, options.after);
  if (reverse) return { gte, lt: after < lt ? after : lt, reverse };
  return after < gte ? { gte, lt, reverse } : { gt: after, lt, reverse };
}

/**
 * `range` continues after the key `after` in its own direction: with `reverse`, to lower keys.
 * `limit` counts the rows returned.
 */
export function localTable(table: LocalTableName, ports: TablePorts): LocalTable {
  const decode = async (key: string, text: string): Promise<unknown> => {
    try {
      return jsonCodec.decode(text);
    } catch (error) {
      if (isAppError(error, "catalog_too_new")) throw error;
      await ports.quarantine(key, error);
      return undefined;
    }
  };
  return {
    async get(key) {
      const at = spaceKey(TABLE_SPACES[table], key);
      const text = await ports.database().get(at);
      return text === undefined ? undefined : decode(at, text);
    },
    async put(key, value) {
      await ports.write([{ table, key, value }]);
    },
    async delete(key) {
      await ports.write([{ table, key }]);
    },
    async *range(options = {}) {
      let left = options.limit ?? Number.POSITIVE_INFINITY;
      if (left <= 0) return;
      for await (const page of ports.database().pages(keyRange(table, options))) {
        for (const [key, text] of page) {
          if (text.startsWith(CURRENT) && options.take?.(text.slice(CURRENT.length))) continue;
          const value = await decode(key, text);
          if (value === undefined) continue;
          yield [keyWithoutSpace(key), value] as const;
          if (--left <= 0) return;
        }
      }
    },
  };
}
