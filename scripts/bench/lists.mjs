// Compares a page of 100 items from short and long lists.
import { printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const SIZES = [1_000, 10_000];
const MAX_RATIO = 2;

const SANDBOXES = [10_000, 100_000];
const SANDBOX_FIGURES = [
  ["pageMs", "processor time of all nodes for a page of 100", "ms"],
  ["pageBytes", "responses between nodes for that page", "bytes"],
  ["gossipBytes", "gossip of a start and a deletion", "bytes"],
];

export async function benchSandboxList() {
  const [short, long] = await runTypeScript("sandbox-list.ts", SANDBOXES);
  return SANDBOX_FIGURES.map(([key, name, unit]) =>
    printRow({
      name: `${SANDBOXES[1]} sandboxes on 200 nodes: ${name}`,
      ours: `${long[key].toFixed(0)} ${unit}`,
      reference: `with ${SANDBOXES[0]}, ${short[key].toFixed(0)} ${unit}`,
      ratio: `${(long[key] / short[key]).toFixed(2)}`,
      target: `at most ${MAX_RATIO}`,
      met: long[key] / short[key] <= MAX_RATIO,
    }),
  );
}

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
