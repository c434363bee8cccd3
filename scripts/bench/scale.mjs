// Compares a daemon that has the catalog of a busy fleet with one ten times as large: start,
// memory, and the time and the longest stall of the event loop for each operation. The catalogs are
// filled through the storage layer while the daemons are stopped.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { freePorts } from "./ports.mjs";
import { measureIdleCores } from "./processor-time.mjs";
import { FREQUENT, OPERATIONS } from "./scale-operations.mjs";
import { probe } from "./stalls.mjs";
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const SIZES = [1_000, 10_000];
const NODES = 10;
const REFS_PER_TEMPLATE = 100;
/** An operation is repeated this often; one that reads everything, for this long at most. */
const ROUNDS = 9;
const ROUNDS_MS = 300;
const STARTS = 3;
const P99_ROUNDS = 150;
/** Long enough for one round of the reconcilers. */
const IDLE_MS = 32_000;
const SYNC_LIMIT_MS = 600_000;
const TARGET = { startMs: 5_000, memoryMb: 400, stallMs: 50, p99Ms: 50 };
/** Highest ratios of the two times. Ten times the data fits less well into the caches. */
const GROWTH = { constant: 2, linear: 15, placing: 11 };
/** Shorter times count as this long in ratios: they are mostly noise. */
const NOISE_MS = 4;
const LOAD_SAMPLE_MS = 2_000;
/** The bench and the daemon that it measures each need most of a core. */
const MIN_IDLE_CORES = 1.5;
const PROBE = ["--import", new URL("stall-probe.mjs", import.meta.url).href];

/** On a busy machine the clock measures the other programs, so processor time is reported. */
const timeKey = (await measureIdleCores(LOAD_SAMPLE_MS)) < MIN_IDLE_CORES ? "workMs" : "wallMs";

async function start(name) {
  const [port] = await freePorts(1);
  const flags = ["--driver", "rootfs", "--node-id", name, "--log-level", "error"];
  return startDaemon([...flags, "--p2p-listen", `/ip4/127.0.0.1/tcp/${port}`], undefined, PROBE);
}

function memoryMb({ pid }, field) {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Math.round(
    (Number(new RegExp(`^${field}:\\s+(\\d+) kB`, "m").exec(status)[1]) * 1_024) / 1e6,
  );
}

async function measure(daemon, { run, isConstant = false, rounds = ROUNDS, key = timeKey }) {
  const before = await probe(daemon);
  const times = [];
  const end = performance.now() + ROUNDS_MS;
  do {
    const began = performance.now();
    await run(daemon, times.length);
    times.push(performance.now() - began);
  } while (times.length < rounds && (isConstant || performance.now() < end));
  const { now, stall } = await probe(daemon);
  const workMs = (now.workMs - before.now.workMs) / times.length;
  return {
    ms: key === "workMs" ? workMs : median(times),
    stallMs: stall.ownMs,
    clockMs: stall.wallMs,
  };
}

async function measureP99(daemon, { run }) {
  const read = async () =>
    timeKey === "wallMs" ? performance.now() : (await probe(daemon)).now.workMs;
  const times = [];
  for (let round = 0; round < P99_ROUNDS; round++) {
    const began = await read();
    await run(daemon, ROUNDS + round);
    times.push((await read()) - began);
  }
  return Math.ceil(times.sort((a, b) => a - b)[Math.floor(P99_ROUNDS * 0.99)]);
}

/** Adds up the series of a gauge. */
async function sumGauge({ dataDir }, gauge) {
  // Joining restarts a daemon, which may give it another port.
  const { url } = JSON.parse(readFileSync(join(dataDir, "daemon.json"), "utf8"));
  const text = await (await fetch(`${url}/metrics`)).text();
  const series = text.matchAll(new RegExp(`^templatecenter_${gauge}(?:\\{.*\\})? (\\d+)`, "gm"));
  return [...series].reduce((sum, [, value]) => sum + Number(value), 0);
}

/**
 * Lets a new member join and fetch as many entries as the daemon has. Measures both sides.
 * @param name "in-scope" also waits until the member has begun a replica of each template
 */
async function measureSync(daemon, name) {
  const member = await start(name);
  try {
    const entries = await sumGauge(daemon, "catalog_entries");
    const templates = await sumGauge(daemon, "templates");
    const { token } = await daemon.call("POST", "/v1/cluster/join-tokens", {});
    await member.call("POST", "/v1/cluster/join", { token });
    const end = performance.now() + SYNC_LIMIT_MS;
    const reaches = async (gauge, count) => {
      while ((await sumGauge(member, gauge).catch(() => 0)) < count) {
        if (performance.now() > end) throw new Error("the new member did not get the catalog");
        await sleep(250);
      }
    };
    // Leaves out the member's restart.
    await reaches("catalog_entries", 100);
    const fetched =
      name === "in-scope"
        ? reaches("replicas", (NODES + 1) * templates)
        : reaches("catalog_entries", entries);
    const operation = { run: () => fetched, rounds: 1 };
    const sides = await Promise.all([measure(daemon, operation), measure(member, operation)]);
    const failed = await daemon.call("GET", "/v1/templates?status=FAILED&limit=1");
    if (failed.items.length > 0) throw new Error("the join has made templates fail");
    const peaks = [daemon, member].map((one) => memoryMb(one, "VmHWM"));
    // The member has become a voter, without which the daemon would have no quorum.
    if (name !== "in-scope") await daemon.call("DELETE", `/v1/nodes/${name}`);
    return { sides, peaks };
  } finally {
    await member.kill();
    await member.stop();
  }
}

/** Compares a join at both sizes: time, stalls and the highest memory so far, on both sides. */
async function compareSync(daemons, member, title) {
  const syncs = await mapSerially(daemons, (daemon) => measureSync(daemon, member));
  const of = (field, side) => syncs.map((sync) => sync[field][side]);
  return [
    compare({ name: title }, of("sides", 0)),
    compare({ name: "the same, at that member" }, of("sides", 1)),
    ...(member === "in-scope" ? [placingRow(of("sides", 1))] : []),
    limitRow("Highest resident memory so far", of("peaks", 0), TARGET.memoryMb, "MB"),
    limitRow("The same of the new member", of("peaks", 1), TARGET.memoryMb, "MB"),
  ];
}

const placingRow = (/** @type {any[]} */ [small, large]) =>
  printRow({
    name: `Placing ${SIZES[1]} templates on a new member`,
    ours: `${(large.ms / 1_000).toFixed(1)} s`,
    reference: `${(small.ms / 1_000).toFixed(1)} s for ${SIZES[0]}`,
    ratio: `${(large.ms / small.ms).toFixed(1)} times`,
    target: `at most ${GROWTH.placing} times`,
    met: large.ms / small.ms <= GROWTH.placing,
  });

const printLine = (name, ...cells) =>
  console.log(name.padEnd(44) + cells.map((cell) => String(cell).padStart(9)).join(""));

function compare({ name, isConstant = false }, /** @type {any[]} */ [small, large]) {
  const growth = Math.max(large.ms, NOISE_MS) / Math.max(small.ms, NOISE_MS);
  const maxGrowth = isConstant ? GROWTH.constant : GROWTH.linear;
  const met = growth <= maxGrowth && large.stallMs <= TARGET.stallMs;
  const times = [small.ms, large.ms, growth].map((value) => value.toFixed(1));
  const stalls = [small.stallMs, large.stallMs, large.clockMs].map(Math.round);
  printLine(name, ...times, maxGrowth, ...stalls, met ? "met" : "NOT MET");
  return { name, met };
}

const limitRow = (name, /** @type {number[]} */ [small, large], maxGrowth, unit) =>
  printRow({
    name,
    ours: `${large} ${unit}`,
    reference: `${small} ${unit} at a tenth of the size`,
    ratio: `${(large / small).toFixed(1)} times`,
    target: `under ${maxGrowth} ${unit}`,
    met: large < maxGrowth,
  });

async function mapSerially(items, work) {
  const results = [];
  for (const item of items) results.push(await work(item));
  return results;
}

/** Measures with no other daemon running, and always by the clock: a start uses several threads. */
async function startMs(daemon) {
  const times = [];
  while (times.length < STARTS) {
    await daemon.restart();
    times.push((await probe(daemon)).now.wallMs);
    await daemon.kill();
  }
  return Math.round(median(times));
}

async function compareAll(daemons) {
  const starts = await mapSerially(daemons, startMs);
  await mapSerially(daemons, (daemon) => daemon.restart());
  /** @type {{ name: string, met: boolean }[]} */
  const rows = [limitRow("Start until ready", starts, TARGET.startMs, "ms")];
  printLine("", "time, ms", "", "growth", "", "stall, ms");
  printLine("templates", ...SIZES, "", "at most", ...SIZES, "clock");
  const idle = {
    name: "reconcilers, processor time in 32 s",
    key: "workMs",
    run: () => sleep(IDLE_MS),
  };
  rows.push(compare(idle, await Promise.all(daemons.map((daemon) => measure(daemon, idle)))));
  for (const operation of OPERATIONS) {
    rows.push(
      compare(operation, await mapSerially(daemons, (daemon) => measure(daemon, operation))),
    );
  }
  const p99s = await mapSerially(FREQUENT, (one) =>
    mapSerially(daemons, (daemon) => measureP99(daemon, one)),
  );
  rows.push(...(await compareSync(daemons, "new", "sync with a new member")));
  const [own, mapped] = ["RssAnon", "RssFile"].map((field) => memoryMb(daemons[1], field));
  console.log(`  the daemon now has ${own} MB of its own and ${mapped} MB of mapped files`);
  rows.push(
    ...FREQUENT.map(({ name }, at) => limitRow(`${name}, p99`, p99s[at], TARGET.p99Ms, "ms")),
  );
  rows.push(...(await compareSync(daemons, "in-scope", "all templates placed on a new member")));
  return rows;
}

export async function benchScale() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  process.env.STALL_PROBE_DIR = work;
  const daemons = [];
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    for (const size of SIZES) {
      const daemon = await start("scale-0");
      daemons.push(daemon);
      daemon.artifactId = (await makeDemoTemplate(daemon, reference)).artifact_id;
      // Turns the daemon into a cluster of one node, which restarts it.
      await daemon.call("POST", "/v1/cluster/join-tokens", {});
      await daemon.kill();
      const made = await runTypeScript("scale.ts", [
        daemon.dataDir,
        size,
        NODES,
        size * REFS_PER_TEMPLATE,
      ]);
      console.log(`${made.templates} templates, ${made.replicas} replicas, ${made.refs} refs`);
    }
    console.log(
      timeKey === "wallMs"
        ? "Times are by the clock."
        : "The machine is busy: times are processor time of the daemon's main thread.",
    );
    return await compareAll(daemons);
  } finally {
    for (const daemon of daemons) await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
