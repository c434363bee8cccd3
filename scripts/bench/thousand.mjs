// Simulates a thousand members with 10,000 templates: how a change spreads when gossip works, when
// a tenth of it is lost, and by comparisons alone; and what one node costs.
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const SIZES = [30, 100, 300, 1_000];
const TEMPLATES = 10_000;
const FLAGS = ["--expose-gc", "--max-old-space-size=8192"];
/** Allowed excess over logarithmic growth from the smallest to the largest cluster. */
const TOLERANCE = 1.25;
/** Allowed ratio between the idle cost per node in the largest and in the smallest cluster. */
const FLAT = 1.5;

const medianRounds = (runs) => median(runs.map(({ rounds }) => rounds));
const medianBytes = (runs) => median(runs.map(({ bytes }) => bytes));
const slowestMs = (runs) => Math.max(...runs.map(({ milliseconds }) => milliseconds));
const mib = (bytes) => (bytes / 2 ** 20).toFixed(1);
const formatList = (found, text) => found.map((one) => `${one.count}: ${text(one)}`).join(", ");

export async function benchThousand(sizes = SIZES) {
  const found = [];
  for (const count of sizes) {
    found.push(await runTypeScript("thousand.ts", [count, TEMPLATES], FLAGS));
  }
  const [least, largest] = [found[0], found.at(-1)];
  const growth = medianRounds(largest.silent) / medianRounds(least.silent);
  const logarithm = Math.log(largest.count) / Math.log(least.count);
  const idleBps = ({ rest }) => rest.feed_bps + rest.probe_bps;
  const restGrowth = idleBps(largest) / idleBps(least);
  const perNode = (one) => `${medianBytes(one.silent).toFixed(0)} B`;
  return [
    printRow({
      name: "Rounds of comparison until one change is at all nodes, all gossip about it lost, median",
      ours: formatList(found, (one) => medianRounds(one.silent).toFixed(1)),
      ratio: `${growth.toFixed(2)} times for ${(largest.count / least.count).toFixed(0)} times the nodes`,
      target: `O(log n): ${logarithm.toFixed(2)} times, and a quarter more`,
      met: growth <= logarithm * TOLERANCE,
    }),
    printRow({
      name: `The same at ${largest.count} nodes with gossip, and with a tenth of it lost: slowest`,
      ours: `${slowestMs(largest.gossip)} ms, ${slowestMs(largest.lossy)} ms of simulated time`,
      ratio: `${(slowestMs(largest.lossy) / 1_000).toFixed(1)} s`,
      target: "nothing missing after 5 s",
      met: slowestMs(largest.lossy) <= 5_000,
    }),
    printRow({
      name: "Bytes that a node gets and sends for that change, gossip lost; and a second at rest",
      ours: `${formatList(found, perNode)}; ${formatList(found, (one) => `${idleBps(one).toFixed(0)} B/s`)}`,
      ratio: `at rest ${restGrowth.toFixed(2)}`,
      target: `flat: at most ${FLAT}`,
      met: restGrowth <= FLAT,
    }),
    printRow({
      name: `Memory of a node with ${TEMPLATES} templates: the catalog that ships; the rest of a member`,
      ours:
        `${mib(largest.catalog_bytes)} MiB; ` +
        formatList(found, ({ memory_bytes }) => `${mib(memory_bytes)} MiB`),
      ratio: `${(largest.memory_bytes / least.memory_bytes).toFixed(2)}`,
      target: "printed",
      met: true,
    }),
  ];
}
