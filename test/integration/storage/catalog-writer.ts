/** Merges entries without end, and prints what was confirmed. */
import { writeSync } from "node:fs";
import { openCatalog } from "../../../src/storage/index.ts";
import { realClock, recordedLog, templateEntry } from "../../support/storage.ts";

const [dir = "", from = "0"] = process.argv.slice(2);
const catalog = await openCatalog({ dir, log: recordedLog(), clock: realClock });
writeSync(1, "open\n");
const writers = 8;
await Promise.all(
  Array.from({ length: writers }, async (_, writer) => {
    for (let round = Number(from); ; round++) {
      // Rewrites forty ids again and again, with a table row in the same batch.
      const id = `tpl-${writer}-${round % 5}`;
      const key = `${writer}/${String(round).padStart(8, "0")}`;
      await catalog.merge([templateEntry(id, round + 1)], {
        local: [{ table: "job-log", key, value: { id, version: round + 1 } }],
      });
      // The write is synchronous, so all that the parent reads was confirmed before the kill.
      writeSync(1, `${id} ${round + 1} ${key}\n`);
    }
  }),
);
