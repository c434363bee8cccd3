// Compares a page of 100 items from short and long lists.
import { printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const SIZES = [1_000, 10_000];
const MAX_RATIO = 2;

export async function benchLists() {
  const rows = await runTypeScript("lists.ts", SIZES);
  return rows.map(({ path, ms: [short, long] }) =>
    printRow({
      name: `100 of ${SIZES[1]} from ${path}, median`,
      ours: `${long.toFixed(2)} ms`,
      reference: `100 of ${SIZES[0]}, ${short.toFixed(2)} ms`,
      ratio: `${(long / short).toFixed(2)}`,
      target: `at most ${MAX_RATIO}`,
      met: long / short <= MAX_RATIO,
    }),
  );
}
