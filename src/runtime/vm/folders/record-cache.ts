/** Reads the records of many VMs regularly, and parses only those whose file has changed. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { mapInBatches } from "./batches.ts";
import { readVmRecord, VM_RECORD, type VmRecord } from "./vm-folder.ts";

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
