// Measures what a node pays for the sandboxes of other nodes, which have names and a quota: against
// 0.5.0, and beside a dead member. Also finds the rate at which five daemons saturate. Needs root.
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

const RELEASE = "1db22f29";
const LIVE_NODES = 5;
/** The first node is the arbiter. Two of the next three keep the deposits of the last node. */
const STARTER = 4;
const STEADY_PER_SECOND = 40;
/** Longer than a batch of facts, so that a start and its deletion never share a message. */
const LIFETIME_MS = 2_000;
/** Starts under way at once, which leave no daemon idle. */
const CALLERS = 32;
/** A machine that falls further behind does not have the stated rate. */
const MIN_SHARE = 0.9;

const sum = (values) => values.reduce((total, one) => total + one, 0);

/** Without `hosts`, the daemons run on loopback. */
async function prepareCluster({ image, closers }, hosts = undefined, main = undefined) {
  const { daemons, stop } = await startCluster(hosts?.length ?? LIVE_NODES, [], hosts, main);
  closers.push(stop);
  const [first] = daemons;
  const request = { source_image_ref: image, writable_layer_size: "64Mi" };
  const job = await first.finish(await first.call("POST", "/v1/templates/from-image", request));
  let started = 0;
  /** @returns the function that deletes the sandbox */
  const start = async (headers) => {
    const { call } = daemons[STARTER];
    const wanted = { template_id: job.template_id, node: "self", name: `box-${started++}` };
    const { sandbox_id } = await call("POST", "/v1/sandboxes", wanted, headers);
    return () => call("DELETE", `/v1/sandboxes/${sandbox_id}`, undefined, headers);
  };
  return { daemons, start, template_id: job.template_id, readBytes: () => 0 };
}

/** The sandboxes belong to a project with a quota. */
async function prepareWithQuota(setup, main = undefined) {
  const cluster = await prepareCluster(setup, undefined, main);
  const [{ call }] = cluster.daemons;
  await call("PUT", `/v1/templates/${cluster.template_id}/sharing`, { shared: true });
  await call("POST", "/v1/projects", { name: "bench", max_sandboxes: 2_000 });
  const { token } = await call("POST", "/v1/tokens", { project: "bench", role: "write" });
  return { ...cluster, start: () => cluster.start({ authorization: `Bearer ${token}` }) };
}

/** Counts the bytes between the nodes. Requests use the daemons' sockets, and so have no project. */
async function prepareInNamespaces(setup, hasDeadMember) {
  const { hosts, remove } = makeNetwork(LIVE_NODES + Number(hasDeadMember));
  setup.closers.push(remove);
  const cluster = await prepareCluster(setup, hosts);
  if (hasDeadMember) {
    await cluster.daemons.at(-1).kill();
    await until("a dead member", async () => {
      const { members } = await cluster.daemons[0].call("GET", "/v1/cluster");
      return members.some(({ liveness }) => liveness === "dead");
    });
  }
  return { ...cluster, readBytes: () => sum(hosts.map((host) => host.traffic().sent)) };
}

/**
 * Returns the costs of one sandbox, which include all that the nodes would do without it.
 * Without `perSecond`, as many sandboxes start as possible.
 */
async function measure({ daemons, start, readBytes }, { perSecond = undefined, warmS, measuredS }) {
  const lives = [];
  const startAndDelete = async () => {
    const remove = await start();
    lives.push(sleep(LIFETIME_MS).then(remove));
  };
  const read = () => ({
    count: lives.length,
    seconds: daemons.slice(0, LIVE_NODES).map(({ pid }) => readMainThreadS(pid)),
    bytes: readBytes(),
  });
  const totalS = warmS + measuredS;
  const ended = AbortSignal.timeout(1_000 * totalS);
  const callers =
    perSecond === undefined
      ? Array.from({ length: CALLERS }, async () => {
          while (!ended.aborted) await startAndDelete();
        })
      : Array.from({ length: totalS * perSecond }, (_, at) =>
          sleep((1_000 * at) / perSecond).then(startAndDelete),
        );
  const [before, after] = await Promise.all([
    sleep(1_000 * warmS).then(read),
    sleep(1_000 * totalS).then(read),
    ...callers,
  ]);
  await Promise.all(lives);
  const count = after.count - before.count;
  if (count < MIN_SHARE * measuredS * (perSecond ?? 0)) {
    throw new Error(`this machine ran only ${count} sandboxes in ${measuredS} s: is it idle?`);
  }
  const [arbiter, ...others] = after.seconds.map(
    (seconds, at) => (1_000 * (seconds - before.seconds[at])) / count,
  );
  const [starter] = others.splice(STARTER - 1, 1);
  return {
    arbiter,
    starter,
    uninvolved: Math.min(...others),
    keeper: Math.max(...others),
    kB: (after.bytes - before.bytes) / count / 1_000,
    perSecond: count / measuredS,
  };
}

function compareRoles(load, ours, released) {
  return /** @type {const} */ ([
    ["uninvolved", "An uninvolved node's", 0.2],
    ["keeper", "With deposits, a voter's", 0.6],
    ["arbiter", "The arbiter's", 0.6],
  ]).map(([role, whose, targetMs]) =>
    printRow({
      name: `${whose} main thread for each sandbox, ${load}`,
      ours: `${ours[role].toFixed(2)} ms`,
      reference: `${released[role].toFixed(2)} ms in 0.5.0`,
      ratio: (ours[role] / released[role]).toFixed(2),
      target: `at most ${targetMs} ms`,
      met: ours[role] <= targetMs,
    }),
  );
}

function compareWithDead(name, field, unit, withDead, allAlive) {
  const ratio = withDead[field] / allAlive[field];
  return printRow({
    name: `${name}, beside a dead member`,
    ours: `${withDead[field].toFixed(2)} ${unit}`,
    reference: `${allAlive[field].toFixed(2)} ${unit} without that member`,
    ratio: ratio.toFixed(2),
    target: "at most 1.1",
    met: ratio <= 1.1,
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
    const setup = { image: `oci:${dir}:small`, closers };
    const [complete, incomplete] = [
      await prepareInNamespaces(setup, false),
      await prepareInNamespaces(setup, true),
    ];
    // A tenth is less than a machine's changes of speed, so these two work at the same time.
    const shared = { perSecond: STEADY_PER_SECOND / 2, warmS: 15, measuredS: 20 };
    const [allAlive, withDead] = await Promise.all(
      [complete, incomplete].map((one) => measure(one, shared)),
    );
    const measureLoads = async (cluster) => ({
      full: await measure(cluster, { warmS: 20, measuredS: 15 }),
      steady: await measure(cluster, { perSecond: STEADY_PER_SECOND, warmS: 3, measuredS: 15 }),
    });
    const ours = await measureLoads(await prepareWithQuota(setup));
    const released = await measureLoads(await prepareWithQuota(setup, main));
    const ratio = ours.full.perSecond / released.full.perSecond;
    return [
      ...compareRoles(`at ${STEADY_PER_SECOND} a second`, ours.steady, released.steady),
      ...compareRoles("at saturation", ours.full, released.full),
      printRow({
        name: `Sandboxes a second at saturation; each takes ${ours.full.starter.toFixed(1)} ms of its own node's main thread`,
        ours: ours.full.perSecond.toFixed(0),
        reference: `${released.full.perSecond.toFixed(0)} in 0.5.0`,
        ratio: ratio.toFixed(2),
        target: "at least 1",
        met: ratio >= 1,
      }),
      compareWithDead("An uninvolved node's main thread", "uninvolved", "ms", withDead, allAlive),
      compareWithDead("All bytes for a sandbox", "kB", "kB", withDead, allAlive),
    ];
  } finally {
    for (const close of closers.reverse()) await close();
  }
}
