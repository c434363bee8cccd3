/** Packs the table of runtime refs, for refs-ahead.ts. It gives up at any unusual row. */
import { parentPort, workerData } from "node:worker_threads";
import { Level } from "level";
import type { RuntimeRef } from "../../domain/index.ts";
import type { SharedTable } from "../../storage/index.ts";
import { ActiveRefs } from "../control/refs/active-refs.ts";
import type { ReadRefs } from "../control/refs/runtime-refs.ts";

const PAGE = { rows: 1_000, bytes: 512 * 1024 };
/** Copying more objects to the main thread would cost as much as reading them there. */
const MAX_OTHERS = 50_000;

async function read(level: Level, { range, marker }: SharedTable): Promise<ReadRefs> {
  const active = new ActiveRefs();
  const others: RuntimeRef[] = [];
  let lastPackedId = 0;
  const options = { ...range, highWaterMarkBytes: PAGE.bytes };
  const values = level.values(options);
  for (let page = await values.nextv(PAGE.rows); page.length > 0;) {
    const next = values.nextv(PAGE.rows);
    next.catch(() => undefined);
    for (const text of page) {
      if (!text.startsWith(marker)) throw new Error("a row has another version");
      const id = active.addPacked(text, marker.length);
      if (id === 0) others.push(JSON.parse(text.slice(marker.length)) as RuntimeRef);
      lastPackedId = Math.max(lastPackedId, id);
    }
    if (others.length > MAX_OTHERS) throw new Error("too many refs cannot be packed");
    page = await next;
  }
  if (!others.every(({ id }) => Number.isSafeInteger(id))) throw new Error("a row has no id");
  return { packed: active.packed(), lastPackedId, others };
}

const table = workerData as SharedTable;
const level = new Level(table.path, { multithreading: true, createIfMissing: false });
void level.open().then(async () => {
  const refs = await read(level, table).finally(() => level.close());
  parentPort?.postMessage(refs, refs.packed.pages);
});
