/** Prometheus metrics of the S3 bucket. All are 0 on a node without one. */
import { Gauge, type Registry } from "prom-client";
import type { BucketFact } from "../../domain/index.ts";

export interface BucketMetrics {
  watch(read: () => BucketFact): void;
}

export function countBucket(registry: Registry, prefix: string): BucketMetrics {
  let read: (() => BucketFact) | undefined;
  const gauge = (name: string, help: string, measure: (fact: BucketFact) => number) =>
    new Gauge({
      name: `${prefix}${name}`,
      help,
      registers: [registry],
      collect() {
        this.set(read === undefined ? 0 : measure(read()));
      },
    });
  gauge("bucket_failing", "1 while the bucket, an upload or the collection fails", (fact) =>
    Number((fact.problem ?? fact.error) !== undefined),
  );
  gauge(
    "bucket_pending_uploads",
    "Images and snapshots that this node has yet to upload to the bucket",
    (fact) => fact.pending_count,
  );
  return { watch: (source) => void (read = source) };
}
