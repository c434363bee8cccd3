// Compares backup and restore of few and many templates, each with an artifact's record.
import { fileURLToPath } from "node:url";
import { printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const MAIN = fileURLToPath(new URL("../../dist/daemon/main.js", import.meta.url));
const MAX_RATIO = 12;

export async function benchBackup() {
  const few = await runTypeScript("backup.ts", [MAIN, 1_000]);
  const many = await runTypeScript("backup.ts", [MAIN, 10_000]);
  return ["backup", "restore"].map((step) =>
    printRow({
      name: `${step} of 10,000 templates (${(many.bytes / 1e6).toFixed(1)} MB), daemon's main thread`,
      ours: `${many[step].toFixed(0)} ms`,
      reference: `of 1,000, ${few[step].toFixed(0)} ms`,
      ratio: (many[step] / few[step]).toFixed(1),
      target: `at most ${MAX_RATIO}`,
      met: many[step] / few[step] <= MAX_RATIO,
    }),
  );
}
