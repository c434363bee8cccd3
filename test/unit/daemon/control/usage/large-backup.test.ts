/** Backs up and restores more usage than one report holds. */
import { expect, test } from "vitest";
import { readUsage } from "../../../../../src/daemon/control/backups/read.ts";
import { HOUR_MS, LIMITS, addCounters, hourStart } from "../../../../../src/domain/index.ts";
import { BEGIN, backUp, makeHost, type Handler } from "./usage-host.ts";

test("a backup has more rows than one report may have, and members copy them all", async () => {
  const [from, to] = [new Map<string, Handler>(), new Map<string, Handler>()];
  const [a, b] = [await makeHost("a", from), await makeHost("b", from)];
  const count = LIMITS.usageRows + 1;
  await b.ledger.keepCopies(
    Array.from({ length: count }, (_, at) => ({
      hour: hourStart(BEGIN - (at % 500) * HOUR_MS),
      ledger: "lost",
      project: `p${Math.floor(at / 500)}`,
      counters: addCounters({ sandbox_seconds: 1 }, undefined),
    })),
  );
  const backup = await backUp(a);
  expect(backup).toMatchObject({ usage: { rows: count }, header: { warnings: [] } });
  const [c, d] = [await makeHost("c", to), await makeHost("d", to)];
  await c.reports.restore(readUsage(backup));
  await d.reports.copy();
  to.delete("c");
  expect((await d.items()).reduce((sum, row) => sum + row.sandbox_seconds, 0)).toBe(count);
});
