/** The findings of `doctor` about a node's background work. */
import type { Finding } from "./finding.ts";

export interface WorkQueueStatus {
  readonly name: string;
  readonly waiting: number;
  readonly running: number;
  /** The keys whose last run has failed. `count` is the number of attempts since a success. */
  readonly failures: readonly { key: string; count: number; error: string }[];
}

const check = "background work";
/** Fewer failures in a row are usual while a node restarts. */
const MIN_FAILURES = 3;
/** Without a quorum, thousands of keys may fail for one reason. */
const MAX_PER_QUEUE = 3;

export function workFindings(queues: readonly WorkQueueStatus[]): Finding[] {
  const fix = "remove the cause; the node tries again by itself";
  const findings = queues.flatMap(({ name, failures }) => {
    const lasting = failures.filter(({ count }) => count >= MIN_FAILURES);
    const details = lasting
      .sort((a, b) => b.count - a.count)
      .slice(0, MAX_PER_QUEUE)
      .map(({ key, count, error }) => `${name} ${key} has failed ${count} times: ${error}`);
    if (lasting.length > MAX_PER_QUEUE)
      details.push(`${name}: ${lasting.length} keys keep failing`);
    // A finding has one line, also for a guest's output and for a queue without keys.
    return details.map((text): Finding => ({
      check,
      result: "warn",
      detail: text.replace(/\s+/g, " "),
      fix,
    }));
  });
  return findings.length > 0
    ? findings
    : [{ check, result: "ok", detail: "nothing keeps failing" }];
}
