// Floods one node of three with ten times the requests that it can serve, and measures resolves,
// probes and the cluster meanwhile. All requests follow a timetable, not the responses.
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { Agent, request } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate } from "./daemon-process.mjs";
import { startCluster, until } from "./local-cluster.mjs";
import { printRow } from "./table.mjs";

const TEMPLATES = 40;
/** Longer than a lease, which is lost if its renewals are held up. */
const FLOOD_S = 9;
/**
 * Open connections of the client that resolves. The probes measure how long a new connection waits.
 */
const POOL = 16;

async function flood(load) {
  const child = fork(join(import.meta.dirname, "flood.mjs"));
  child.send(load);
  return (await once(child, "message"))[0];
}

/** Resolves with true if the response has the status 200. */
const succeeds = (url, agent, body) =>
  new Promise((resolve) => {
    const method = body === undefined ? "GET" : "POST";
    request(url, { method, agent, headers: { "content-type": "application/json" } }, (response) =>
      response.resume().once("close", () => resolve(response.statusCode === 200)),
    )
      .on("error", () => resolve(false))
      .end(body);
  });

/** Calls `check` regularly during the flood. Times count from when a call was due. */
async function sample(everyMs, check) {
  const began = performance.now();
  const calls = [];
  for (let due = began; due < began + FLOOD_S * 1_000; due += everyMs) {
    if (due > performance.now()) await sleep(due - performance.now());
    calls.push(check().then((ok) => ({ ok, ms: performance.now() - due })));
  }
  const results = await Promise.all(calls);
  const times = results.map(({ ms }) => ms).sort((a, b) => a - b);
  const failed = results.filter(({ ok }) => !ok).length;
  return { p99: times[Math.floor(times.length * 0.99)], failed };
}

/** Starts a job that waits for a silent registry, so that its leader has a lease to lose. */
async function startLeasedJob(daemons, registry) {
  const job = await daemons[0].call("POST", "/v1/templates/from-image", {
    source_image_ref: `127.0.0.1:${registry.address().port}/silent`,
    writable_layer_size: "1Gi",
  });
  const leaseIn = ({ leaders }) => leaders.find((one) => one.template_id === job.template_id);
  const view = (index) => daemons[index % daemons.length].call("GET", "/v1/cluster");
  const { node_id, epoch } = await until("a leader", async () => leaseIn(await view(0)));
  const index = Number(node_id.slice(1));
  const isUndisturbed = async () => {
    const seen = await view(index + 1);
    const isHeld = leaseIn(seen)?.epoch === epoch && leaseIn(seen).valid;
    return isHeld && seen.members.every(({ liveness }) => liveness === "alive");
  };
  return { daemon: daemons[index], isUndisturbed };
}

async function measure(name, load, { daemons, registry, resolve }) {
  const { daemon, isUndisturbed } = await startLeasedJob(daemons, registry);
  const port = Number(new URL(daemon.url).port);
  const calm = await flood({ ...load, port, seconds: 2 });
  const capacity = calm.served / (2 + calm.drainS);
  const agent = new Agent({ keepAlive: true, maxSockets: POOL });
  const resolved = () => succeeds(`${daemon.url}/v1/resolve`, agent, resolve);
  await Promise.all(Array.from({ length: POOL }, resolved));
  const [counts, resolves, probes, cluster] = await Promise.all([
    flood({ ...load, port, seconds: FLOOD_S, rate: 10 * capacity }),
    sample(10, resolved),
    sample(100, () => succeeds(`${daemon.url}/healthz`, false)),
    sample(500, isUndisturbed),
  ]);
  agent.destroy();
  const after = await flood({ ...load, port, seconds: 0.3 });
  const faults = counts.failed + resolves.failed + probes.failed + cluster.failed;
  const rate = (count) => (count / FLOOD_S).toFixed(0);
  const times = counts.sent / FLOOD_S / capacity;
  return [
    {
      name: `${name}: requests a second, ${times.toFixed(1)} times the ${capacity.toFixed(0)} it can serve`,
      ours: `${rate(counts.served)} served, ${rate(counts.refused)} refused with Retry-After`,
      ratio: `${faults} other responses, failed resolves or probes, suspected nodes or lost leases`,
      target: "none",
      met: faults === 0 && counts.refused > 0 && times > 9.5,
    },
    {
      name: `${name}: resolve meanwhile, 100 a second on open connections, p99`,
      ours: `/healthz on a new connection at most ${probes.p99.toFixed(0)} ms; resolve`,
      ratio: `${resolves.p99.toFixed(0)} ms`,
      target: "under 100 ms",
      met: resolves.p99 < 100,
    },
    {
      name: `${name}: from the end of the flood until nothing waits`,
      ours: `${after.served} of the next ${after.sent} requests served`,
      ratio: `${counts.drainS.toFixed(1)} s`,
      target: "under 5 s",
      met: counts.drainS < 5 && after.served === after.sent,
    },
  ].map(printRow);
}

export async function benchOverload() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { daemons, stop } = await startCluster(3);
  const registry = createServer((socket) => socket.on("error", () => undefined).resume());
  registry.listen(0, "127.0.0.1");
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const make = () => makeDemoTemplate(daemons[0], reference);
    const { template_id } = await make();
    for (let count = 1; count < TEMPLATES; count++) await make();
    const scene = { daemons, registry, resolve: JSON.stringify({ template_id }) };
    const page = { method: "GET", path: "/ui/templates" };
    const body = JSON.stringify({ labels: { number: "{n}" } });
    const change = { method: "PUT", path: `/v1/templates/${template_id}/labels`, body };
    return [
      ...(await measure("Lists", { method: "GET", path: "/v1/templates" }, scene)),
      ...(await measure("Pages, a connection each", { ...page, reconnects: true }, scene)),
      ...(await measure("Changes", change, scene)),
    ];
  } finally {
    await stop();
    registry.close();
    rmSync(work, { recursive: true, force: true });
  }
}
