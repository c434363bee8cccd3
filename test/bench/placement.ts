/**
 * Measures the scheduler's decision among many members, from the request to the moment when the
 * start is sent. Members report their load at once, so the time has no network in it. Run by
 * scripts/bench/placement.mjs; prints one line of JSON with medians in milliseconds.
 */
import { simulateScheduler, type SimulatedMember } from "../support/scheduler.ts";

const count = Number(process.argv[2]);
const ROUNDS = 1_001;

const allButOne = (member: SimulatedMember, last: SimulatedMember = {}): SimulatedMember[] => [
  ...Array<SimulatedMember>(count - 1).fill(member),
  last,
];
const gpu = (value: string) => ({ fact: { labels: { gpu: value } } });

const CASES = [
  { name: "all fit", members: allButOne({}), request: {} },
  { name: "one has the template", members: allButOne({ lacksReplica: true }), request: {} },
  {
    name: "one has the label",
    members: allButOne(gpu("no"), gpu("yes")),
    request: { node_labels: { gpu: "yes" } },
  },
  { name: "one has memory", members: allButOne({ load: { free_bytes: 0 } }), request: {} },
];

const rows = [];
for (const { name, members, request } of CASES) {
  const { run } = await simulateScheduler(members);
  const times: number[] = [];
  for (let round = -200; round < ROUNDS; round++) {
    const began = performance.now();
    await run({ node: "any", ...request });
    if (round >= 0) times.push(performance.now() - began);
  }
  rows.push({ name, ms: times.sort((a, b) => a - b)[ROUNDS >> 1] });
}
console.log(JSON.stringify(rows));
process.exit(0);
