/**
 * Measures a page of the cluster's sandboxes, and the gossip of a start and a deletion, with
 * different numbers of sandboxes on 200 members in one process. Run by scripts/bench/lists.mjs;
 * prints one line of JSON.
 */
import { InventoryNet } from "../support/inventory-net.ts";

const sizes = process.argv.slice(2).map(Number);
const NAMES = Array.from({ length: 200 }, (_, at) => `node-${String(at).padStart(3, "0")}`);
const [ASKED = "", OTHER = ""] = NAMES;
const ROUNDS = 31;

const toId = (at: number): string => `sb-${at.toString(16).padStart(24, "0")}`;

async function measure(size: number) {
  const net = await InventoryNet.make(...NAMES);
  for (let at = 0; at < size; at++)
    net.node(NAMES[at % NAMES.length] ?? "").put({ sandbox_id: toId(at) });
  await net.gossip([ASKED]);
  net.node(OTHER).put({ sandbox_id: toId(size) });
  let gossipBytes = await net.gossip([ASKED]);
  net.node(OTHER).remove(toId(size));
  gossipBytes += await net.gossip([ASKED]);
  const times: number[] = [];
  let from = {};
  for (let round = 0; round < ROUNDS; round++) {
    net.traffic.bytes = 0;
    const began = process.cpuUsage();
    const { items, next_token } = await net.node(ASKED).rpc.list({ limit: 100, ...from });
    const { user, system } = process.cpuUsage(began);
    if (items.length < 100) throw new Error("the page is not full");
    times.push((user + system) / 1_000);
    from = { next_token };
  }
  const pageMs = times.sort((a, b) => a - b)[ROUNDS >> 1];
  return { gossipBytes, pageBytes: net.traffic.bytes, pageMs };
}

const results = [];
for (const size of sizes) results.push(await measure(size));
console.log(JSON.stringify(results));
