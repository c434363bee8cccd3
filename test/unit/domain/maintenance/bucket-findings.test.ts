import { expect, it } from "vitest";
import type { BucketFact } from "../../../../src/domain/index.ts";
import { bucketFindings } from "../../../../src/domain/maintenance/bucket-findings.ts";

const WORKING = { key_id: "k1", pending_count: 2 };

it.each<[(BucketFact | undefined)[], string[]]>([
  [[undefined, undefined], []],
  [[WORKING, WORKING], ["ok every node can use it; uploads that wait: 4"]],
  [[WORKING, undefined], ["warn n1 has no bucket_url"]],
  [[WORKING, { ...WORKING, problem: "no route" }], ["fail n1: no route"]],
  [[{ ...WORKING, error: "an upload has failed" }], ["warn n0: an upload has failed"]],
  [[WORKING, { ...WORKING, key_id: "k2" }], ["fail the nodes have different keys: k1, k2"]],
])("judges the nodes' buckets %j", (buckets, expected) => {
  const nodes = buckets.map((bucket, n) => ({ node_id: `n${n}`, healthy: true, bucket }));
  expect(bucketFindings(nodes).map(({ result, detail }) => `${result} ${detail}`)).toEqual(
    expected,
  );
});
