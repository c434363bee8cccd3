// Creates, uses, lists and deletes every kind of object in two clusters of two nodes: one has the
// usual number of each kind, and the other ten times as many. Compares the processor time of the
// daemons' main threads, also on the node that only learns of the changes.
// GROWTH_MAIN names the main.js of another build.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { request } from "undici";
import { GROUPS } from "./growth/kinds.mjs";
import { startCluster, until } from "./local-cluster.mjs";
import { readMainThreadS } from "./processor-time.mjs";
import { printRow } from "./table.mjs";

const FACTORS = [1, 10];
const FILLED_AT_ONCE = 8;
/** Periodic passes fall into some rounds, and the first round compiles code, so the best counts. */
const ROUNDS = 4;
const PER_ROUND = 15;
/** Includes the background work that a change causes, most of which waits for half a second. */
const SETTLE_MS = 800;
/** A daemon is quiet if its main thread works less than this share of that time. */
const QUIET = { ms: 3_000, share: 0.04 };
const MAX_RATIO = 1.5;

async function send(url, method, path, body, token) {
  const isBytes = body instanceof Uint8Array;
  const headers = {
    ...(body && { "content-type": isBytes ? "application/x-tar" : "application/json" }),
    ...(token && { authorization: `Bearer ${token}` }),
  };
  const options = { method, headers, body: isBytes ? body : JSON.stringify(body) };
  const response = await request(`${url}${path}`, options);
  const text = await response.body.text();
  const result = text === "" ? undefined : JSON.parse(text);
  if (response.statusCode < 300) return result;
  throw Object.assign(new Error(`${method} ${path}: ${text}`), { code: result?.code });
}

async function startSide(factor, flags, closers) {
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  closers.push(() => rmSync(dir, { recursive: true, force: true }));
  const { daemons, stop } = await startCluster(2, flags, undefined, process.env.GROWTH_MAIN);
  closers.push(stop);
  const admin = await daemons[0].call("POST", "/v1/tokens", { role: "admin" });
  const call = (method, path, body, token = admin.token) =>
    send(daemons[0].url, method, path, body, token);
  /** Waits on the job's own stream, because the number of polls would depend on the machine's load. */
  const finish = async ({ job_id }) => {
    const headers = { authorization: `Bearer ${admin.token}` };
    await (await request(`${daemons[0].url}/v1/jobs/${job_id}/events`, { headers })).body.text();
    const job = await call("GET", `/v1/jobs/${job_id}`);
    if (job.status !== "READY") throw new Error(`${job_id}: ${job.error_message}`);
    return job;
  };
  return { factor, dir, daemons, call, finish, made: new Map() };
}

function create(side, kind) {
  const number = side.made.get(kind) ?? 0;
  side.made.set(kind, number + 1);
  return kind.create(side, number);
}

async function fill(side, kinds) {
  for (const kind of kinds) {
    await kind.prepare?.(side);
    const createSome = async () => {
      while ((side.made.get(kind) ?? 0) < kind.usual * side.factor) await create(side, kind);
    };
    if (kind.create) await Promise.all(Array.from({ length: FILLED_AT_ONCE }, createSome));
  }
  // The larger cluster's code would otherwise be better compiled.
  for (const daemon of side.daemons) {
    await daemon.kill();
    await daemon.restart();
    await until("both nodes", async () => {
      const { members } = await side.call("GET", "/v1/cluster");
      return members.every(({ liveness }) => liveness === "alive");
    });
  }
}

/** A start, and the collection of deleted images, would otherwise count for the next kind. */
function untilQuiet(sides) {
  const read = () => sides.flatMap(({ daemons }) => daemons.map(({ pid }) => readMainThreadS(pid)));
  return until("quiet daemons", async () => {
    const before = read();
    await sleep(QUIET.ms);
    return read().every((seconds, at) => 1_000 * (seconds - before[at]) < QUIET.share * QUIET.ms);
  });
}

/** @returns the results, and the milliseconds of each node for one item */
async function measureEach({ daemons }, items, work) {
  const before = daemons.map(({ pid }) => readMainThreadS(pid));
  const results = [];
  for (const item of items) results.push(await work(item));
  await sleep(SETTLE_MS);
  const toMs = ({ pid }, at) => ((readMainThreadS(pid) - before[at]) * 1_000) / items.length;
  return { results, costs: daemons.map(toMs) };
}

/** @returns by operation, the milliseconds of each node */
async function measureRound(side, kind) {
  const costs = {};
  const measure = async (operation, items, work) => {
    const measured = await measureEach(side, items, work);
    costs[operation] = measured.costs;
    return measured.results;
  };
  const turns = Array.from({ length: PER_ROUND });
  const objects = kind.create ? await measure("create", turns, () => create(side, kind)) : turns;
  await measure("use", objects, (object) => kind.use(side, object));
  await measure("list", turns, () => side.call("GET", kind.list));
  if (kind.remove) await measure("delete", objects, (object) => kind.remove(side, object));
  return costs;
}

function compare(kind, operation, rounds) {
  const [usual, tenfold] = FACTORS.map((_, side) =>
    [0, 1].map((node) => Math.min(...rounds.map((round) => round[side][operation][node]))),
  );
  const isWholeList = operation === "list" && !kind.list.includes("limit=");
  const most = isWholeList ? 10 * MAX_RATIO : MAX_RATIO;
  const ratio = (tenfold[0] + tenfold[1]) / (usual[0] + usual[1]);
  const toText = (costs) => `${costs.map((ms) => ms.toFixed(1)).join(" + ")} ms`;
  return printRow({
    name: `${kind.name}: ${isWholeList ? "list all" : operation}, on the request's node + the other node`,
    ours: `${toText(tenfold)} beside ${10 * kind.usual}`,
    reference: `${toText(usual)} beside ${kind.usual}`,
    ratio: ratio.toFixed(2),
    target: `at most ${most}`,
    met: ratio <= most,
  });
}

async function measureGroup({ flags, kinds }) {
  const closers = [];
  try {
    const sides = [];
    for (const factor of FACTORS) sides.push(await startSide(factor, flags, closers));
    for (const side of sides) await fill(side, kinds);
    const rows = [];
    for (const kind of kinds) {
      await untilQuiet(sides);
      const rounds = [];
      // Both clusters work at the same time, so that a change of the host's speed affects both.
      while (rounds.length < ROUNDS)
        rounds.push(await Promise.all(sides.map((side) => measureRound(side, kind))));
      for (const operation of Object.keys(rounds[0][0]))
        rows.push(compare(kind, operation, rounds));
    }
    return rows;
  } finally {
    for (const close of closers.reverse()) await close();
  }
}

export async function benchGrowth(groups = Object.keys(GROUPS).join()) {
  const rows = [];
  for (const name of groups.split(",")) {
    if (!Object.hasOwn(GROUPS, name))
      throw new Error(`unknown group ${name}; one of ${Object.keys(GROUPS).join(", ")}`);
    rows.push(...(await measureGroup(GROUPS[name])));
  }
  return rows;
}
