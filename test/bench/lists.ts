/**
 * Measures a page of each list with different numbers of items, through the whole API without a
 * socket. Run by scripts/bench/lists.mjs; prints one line of JSON with medians in milliseconds.
 */
import { CLUSTER, type Entry } from "../../src/domain/index.ts";
import { artifactRecord, catalogServices, jobRecord } from "../support/catalog-services.ts";
import { replicaEntry, templateValue } from "../support/storage.ts";

const sizes = process.argv.slice(2).map(Number);
const PATHS = ["/v1/templates", "/v1/jobs", "/v1/artifacts"];
const ROUNDS = 101;
const headers = { host: "localhost" };

const median = (values: readonly number[]): number =>
  [...values].sort((a, b) => a - b)[values.length >> 1] ?? 0;

/** Every item has changed in another order than it was created in. */
function createEntries(index: number): Entry[] {
  const id = String(index).padStart(8, "0");
  const times = {
    created_at: new Date(index * 1_000).toISOString(),
    updated_at: new Date(((index * 7_919) % 1_000_003) * 1_000).toISOString(),
  };
  const record = (kind: string, key: string, value: object): Entry =>
    ({ owner: CLUSTER, kind, id: key, version: 1, value: { ...value, ...times } }) as Entry;
  const artifact_id = `rfs-${id}`;
  return [
    record("template", `tpl-${id}`, { ...templateValue(`tpl-${id}`), artifact_id }),
    record("job", `job-${id}`, jobRecord(`job-${id}`, { template_id: `tpl-${id}` })),
    record("artifact", artifact_id, artifactRecord(artifact_id)),
    replicaEntry(`tpl-${id}`, "node-a", 1),
  ];
}

const apps = await Promise.all(
  sizes.map(async (size) => {
    const { catalog, api } = await catalogServices();
    for (let at = 0; at < size; at += 500) {
      const some = Array.from({ length: Math.min(500, size - at) }, (_, index) => at + index);
      await catalog.merge(some.flatMap(createEntries));
    }
    return { size, app: api().app, times: new Map<string, number[]>() };
  }),
);
// In turns, so that a busy moment of the machine meets all sizes alike.
for (let round = -20; round < ROUNDS; round++) {
  for (const { app, times } of apps) {
    for (const path of PATHS) {
      const began = performance.now();
      const response = await app.fetch(
        new Request(`http://localhost${path}?limit=100`, { headers }),
      );
      const text = await response.text();
      const { items = [] } = JSON.parse(text) as { items?: unknown[] };
      if (items.length !== 100) throw new Error(`${path}: ${text.slice(0, 500)}`);
      if (round >= 0) times.set(path, [...(times.get(path) ?? []), performance.now() - began]);
    }
  }
}
const rows = PATHS.map((path) => ({
  path,
  ms: apps.map(({ times }) => median(times.get(path) ?? [])),
}));
console.log(JSON.stringify(rows));
process.exit(0);
