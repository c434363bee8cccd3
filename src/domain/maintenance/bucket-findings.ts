/** The findings of `doctor` about the S3 bucket, from what the nodes have published. */
import type { NodeFact } from "../node/node-fact.ts";
import type { Finding } from "./finding.ts";

const check = "bucket";

/** Reports nothing in a cluster without a bucket. */
export function bucketFindings(
  nodes: readonly Pick<NodeFact, "node_id" | "healthy" | "bucket">[],
): Finding[] {
  const up = nodes.filter(({ healthy }) => healthy);
  if (up.every(({ bucket }) => bucket === undefined)) return [];
  const findings = up.flatMap(({ node_id, bucket }): Finding[] => {
    if (bucket === undefined) {
      const fix = "give every node the same bucket settings";
      return [{ check, result: "warn", detail: `${node_id} has no bucket_url`, fix }];
    }
    const { problem, error, key_id } = bucket;
    const text = problem ?? error ?? (key_id === "" ? "no response yet" : undefined);
    if (text === undefined) return [];
    const fix = "the node tries again by itself; `templatecenter bucket status` lists what waits";
    return [{ check, result: problem ? "fail" : "warn", detail: `${node_id}: ${text}`, fix }];
  });
  const keys = new Set(up.flatMap(({ bucket }) => (bucket?.key_id ? [bucket.key_id] : [])));
  if (keys.size > 1) {
    const detail = `the nodes have different keys: ${[...keys].sort().join(", ")}`;
    findings.push({ check, result: "fail", detail, fix: "give every node the same key file" });
  }
  const pending = up.reduce((sum, { bucket }) => sum + (bucket?.pending_count ?? 0), 0);
  const detail = `every node can use it; uploads that wait: ${pending}`;
  return findings.length > 0 ? findings : [{ check, result: "ok", detail }];
}
