/** Reads the records of many VMs regularly, and parses only those whose file has changed. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { readVmRecord, VM_RECORD, type VmRecord } from "./vm-folder.ts";

/** File operations that run together. More would delay others in the thread pool. */
const BATCH_SIZE = 64;

/** Maps the items in their order. One request at a time would wake the daemon for each. */
export async function mapInBatches<T, R>(
  items: readonly T[],
  work: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += BATCH_SIZE) {
    results.push(...(await Promise.all(items.slice(at, at + BATCH_SIZE).map(work))));
  }
  return results;
}

interface Cached {
  readonly version: string;
  readonly record: VmRecord;
}

export class RecordCache {
  #cached = new Map<string, Cached>();

  /** Like `readVmRecord` for each folder. Forgets all other folders. */
  async readAll(dirs: readonly string[]): Promise<(VmRecord | undefined)[]> {
    const next = new Map<string, Cached>();
    const records = await mapInBatches(dirs, async (dir) => {
      const file = await stat(join(dir, VM_RECORD)).catch(() => undefined);
      if (file === undefined) return undefined;
      const version = `${file.ino} ${file.size} ${file.ctimeMs}`;
      const known = this.#cached.get(dir);
      const record = known?.version === version ? known.record : await readVmRecord(dir);
      if (record !== undefined) next.set(dir, { version, record });
      return record;
    });
    this.#cached = next;
    return records;
  }
}
