/** Keeps the order of jobs in lists: newest first. */
import { CLUSTER, type Catalog, type JobRecord } from "../../../domain/index.ts";
import type { Row } from "../records/pages.ts";
import { Places } from "../records/sort-order.ts";

export interface JobList {
  /** Jobs behind `key`, newest first. */
  from(key?: string): Iterable<Row<JobRecord>>;
}

export function createJobList(catalog: Catalog): JobList {
  const places = new Places(
    [...catalog.list("job", { owner: CLUSTER })].flatMap(({ id, value }) =>
      value === undefined ? [] : [{ id, created_at: value.created_at }],
    ),
  );
  const jobOf = (id: string) => catalog.get(CLUSTER, "job", id)?.value;
  catalog.subscribe(({ kind, id }) => {
    if (kind === "job") places.set(id, jobOf(id)?.created_at);
  });
  return {
    *from(key) {
      for (const place of places.from(key)) {
        const item = jobOf(place.id);
        if (item !== undefined) yield { key: place.key, item };
      }
    },
  };
}
