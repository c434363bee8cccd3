// Measures the choice of a node for a sandbox in a large cluster.
import { printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const NODES = 500;
const MAX_MS = 1;

export async function benchPlacement() {
  const rows = await runTypeScript("placement.ts", [NODES]);
  return rows.map(({ name, ms }) =>
    printRow({
      name: `a scheduling decision among ${NODES} nodes, ${name}, median`,
      ours: `${ms.toFixed(3)} ms`,
      reference: `all fit, ${rows[0].ms.toFixed(3)} ms`,
      ratio: `${(ms / rows[0].ms).toFixed(1)}`,
      target: `under ${MAX_MS} ms`,
      met: ms < MAX_MS,
    }),
  );
}
