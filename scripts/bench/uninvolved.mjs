// Measures what a node pays for the sandboxes of other nodes: against 0.4.0, and beside a dead
// member. Needs root.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleOciLayout } from "../lib/oci-layout.mjs";
import { buildReleased } from "../lib/released.mjs";
import { startCluster, until } from "./local-cluster.mjs";
import { makeNetwork } from "./namespaces.mjs";
import { readMainThreadS } from "./processor-time.mjs";
import { printRow } from "./table.mjs";

/** @import { LayerEntry } from "../lib/oci-layout.mjs" */

const RELEASE = "df53355a";
const LIVE_NODES = 5;
const PER_SECOND = 20;
/** Longer than a batch of facts, so that a start and its deletion never share a message. */
const LIFETIME_MS = 2_000;
/** A machine that falls further behind does not have the stated rate. */
const MIN_SHARE = 0.9;

const sum = (values) => values.reduce((total, one) => total + one, 0);

async function prepareCluster(
  /** @type {{ image: string, closers: Function[], main?: string, hasDeadMember?: boolean }} */ {
    image,
    closers,
    main,
    hasDeadMember = false,
  },
) {
  const { hosts, remove } = makeNetwork(LIVE_NODES + Number(hasDeadMember));
  closers.push(remove);
  const { daemons, stop } = await startCluster(hosts.length, [], hosts, main);
  closers.push(stop);
  const [first] = daemons;
  const request = { source_image_ref: image, writable_layer_size: "64Mi" };
  const job = await first.finish(await first.call("POST", "/v1/templates/from-image", request));
  if (hasDeadMember) {
    await daemons.at(-1).kill();
    await until("a dead member", async () => {
      const { members } = await first.call("GET", "/v1/cluster");
      return members.some(({ liveness }) => liveness === "dead");
    });
  }
  return { hosts, daemons: daemons.slice(0, LIVE_NODES), template_id: job.template_id };
}

/** Returns the costs of one sandbox, which include all that the nodes would do without it. */
async function measure({ hosts, daemons, template_id }, { starters = 1, warmS, measuredS }) {
  const uninvolved = daemons.slice(starters);
  let deleted = 0;
  const read = () => ({
    deleted,
    ms: (1_000 * sum(uninvolved.map(({ pid }) => readMainThreadS(pid)))) / uninvolved.length,
    bytes: sum(hosts.map((host) => host.traffic().sent)),
  });
  const startAndDelete = async (number) => {
    await sleep((1_000 * number) / PER_SECOND);
    const { call } = daemons[number % starters];
    const node = `n${number % starters}`;
    const { sandbox_id } = await call("POST", "/v1/sandboxes", { template_id, node });
    await sleep(LIFETIME_MS);
    await call("DELETE", `/v1/sandboxes/${sandbox_id}`);
    deleted++;
  };
  const [before, after] = await Promise.all([
    sleep(1_000 * warmS).then(read),
    sleep(1_000 * (warmS + measuredS)).then(read),
    ...Array.from({ length: (warmS + measuredS) * PER_SECOND }, (_, at) => startAndDelete(at)),
  ]);
  const count = after.deleted - before.deleted;
  if (count < MIN_SHARE * measuredS * PER_SECOND) {
    throw new Error(`this machine ran only ${count} sandboxes in ${measuredS} s: is it idle?`);
  }
  return { ms: (after.ms - before.ms) / count, kB: (after.bytes - before.bytes) / count / 1_000 };
}

function compare(name, unit, ours, /** @type {any[]} */ [referenceName, reference], target) {
  const ratio = ours[unit] / reference[unit];
  return printRow({
    name,
    ours: `${ours[unit].toFixed(2)} ${unit}`,
    reference: `${reference[unit].toFixed(2)} ${unit} ${referenceName}`,
    ratio: ratio.toFixed(2),
    target: `at most ${target}`,
    met: ratio <= target,
  });
}

export async function benchUninvolved() {
  const main = await buildReleased(RELEASE);
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const closers = [() => rmSync(dir, { recursive: true, force: true })];
  try {
    /** @type {LayerEntry[]} */
    const entries = [{ path: "file", type: "file", content: Buffer.from("content") }];
    await assembleOciLayout(dir, { layers: [{ entries }], tag: "small" });
    const clusters = [];
    for (const options of [{ main }, {}, { hasDeadMember: true }]) {
      clusters.push(await prepareCluster({ image: `oci:${dir}:small`, closers, ...options }));
    }
    const [old, complete, incomplete] = clusters;
    // A tenth is less than a machine's changes of speed, so these two work at the same time.
    const [allAlive, withDead] = await Promise.all(
      [complete, incomplete].map((one) => measure(one, { warmS: 20, measuredS: 30 })),
    );
    const ours = await measure(complete, { warmS: 3, measuredS: 30 });
    const released = await measure(old, { warmS: 20, measuredS: 15 });
    const spread = { starters: 3, warmS: 5, measuredS: 15 };
    const [releasedSpread, oursSpread] = [
      await measure(old, spread),
      await measure(complete, spread),
    ];
    const time = `An uninvolved node's main thread for each of ${PER_SECOND} sandboxes a second`;
    const withoutDead = ["without that member", allAlive];
    return [
      compare(`${time}, all on one node`, "ms", ours, ["in 0.4.0", released], 0.2),
      compare(`${time}, on three nodes`, "ms", oursSpread, ["in 0.4.0", releasedSpread], 0.2),
      compare(`${time}, beside a dead member`, "ms", withDead, withoutDead, 1.1),
      compare("All bytes for a sandbox, beside a dead member", "kB", withDead, withoutDead, 1.1),
    ];
  } finally {
    for (const close of closers.reverse()) await close();
  }
}
