// A node with thousands of idle containers, each with a stand-in process in QEMU's place. The
// daemon's own work for them is real. CONTAINERS sets their number.
import { setTimeout as sleep } from "node:timers/promises";
import { Agent, fetch } from "undici";
import { startDaemon } from "../daemon-process.mjs";
import { readCpuS, readMainThreadS } from "../processor-time.mjs";
import { convertImage } from "../sandbox-measures.mjs";
import { probe } from "../stalls.mjs";
import { printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";
import { listOwnProcesses, measure } from "./costs.mjs";
import { prepareStandIn } from "./stand-in.mjs";

const COUNT = Number(process.env.CONTAINERS ?? 2_000);
/** They make the daemon record E2B's metrics. */
const E2B_SANDBOXES = 20;
const AT_ONCE = 4;
const PAGE_ITEMS = { sandboxes: 1_000, configurations: 200 };
/** Until the daemon has measured the new sandboxes. */
const SETTLE_S = 35;
/** Includes all periodic work. */
const REST_S = 60;
const MAX_REST_PCT = 2;
const MAX_TURN_MS = 50;
const PROBE = ["--import", `${new URL("../stall-probe.mjs", import.meta.url).href}?waits`];
const STAND_INS = `${COUNT} containers, with stand-ins for QEMU`;

/** Uses docker's API, because its command line would take longer than the daemon. */
async function startContainers({ socket }) {
  const dispatcher = new Agent({ connect: { socketPath: socket } });
  const post = async (path, body) => {
    const headers = { "content-type": "application/json" };
    const options = { method: "POST", dispatcher, headers, body: JSON.stringify(body) };
    const response = await fetch(`http://localhost/containers/${path}`, options);
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
    return text;
  };
  const config = { Image: "bench", Entrypoint: ["sleep", "1000000"], Labels: { listed: "" } };
  let left = COUNT;
  const startSome = async () => {
    while (left-- > 0) await post(`${JSON.parse(await post("create", config)).Id}/start`);
  };
  await Promise.all(Array.from({ length: AT_ONCE }, startSome)).finally(() => dispatcher.destroy());
}

async function startFullNode(sides) {
  await sides.stop();
  process.env.STALL_PROBE_DIR = sides.dir;
  const flags = ["--driver", "qemu", "--log-level", "warn"];
  const daemon = await startDaemon(flags, undefined, PROBE, undefined, prepareStandIn(sides.dir));
  const side = sides.add({ daemon, hasStandIns: true });
  await sides.addDocker(side);
  await startContainers(side);
  const { template_id: templateID } = await convertImage(daemon, await sides.image());
  for (let left = E2B_SANDBOXES; left > 0; left--)
    await daemon.call("POST", "/e2b/sandboxes", { templateID, timeout: 3_600 });
  await untilPoolIsIdle(daemon);
  return side;
}

async function measureRest(side) {
  const pids = listOwnProcesses(side);
  const read = () => [
    readMainThreadS(side.daemon.pid),
    pids.reduce((sum, pid) => sum + readCpuS(pid), 0),
  ];
  const before = read();
  await sleep(REST_S * 1_000);
  const [mainPct, allPct] = read().map((seconds, at) => ((seconds - before[at]) / REST_S) * 100);
  return printRow({
    name: `The main thread beside ${STAND_INS}, idle for ${REST_S} s`,
    ours: `${mainPct.toFixed(2)} % of a core`,
    reference: `${allPct.toFixed(1)} % of all our threads and processes`,
    ratio: `${mainPct.toFixed(2)} %`,
    target: `at most ${MAX_REST_PCT} %`,
    met: mainPct <= MAX_REST_PCT,
  });
}

/** Comes afterwards, because the probe takes processor time itself. */
async function measureTurns({ daemon }) {
  await probe(daemon);
  await sleep(SETTLE_S * 1_000);
  const { workMs } = (await probe(daemon)).stall;
  return printRow({
    name: `Its longest turn in ${SETTLE_S} s, in processor time`,
    ours: `${workMs.toFixed(0)} ms`,
    ratio: (workMs / MAX_TURN_MS).toFixed(2),
    target: `at most ${MAX_TURN_MS} ms`,
    met: workMs <= MAX_TURN_MS,
  });
}

/** Also shows that all containers have run until now. */
async function measureList(side) {
  const { requests } = await measure(side, 1, async () => {
    const { stdout } = await side.docker("ps", "--quiet", "--filter", "label=listed");
    const { length } = stdout.split("\n");
    if (length !== COUNT) throw new Error(`docker ps lists ${length} containers`);
  });
  const pages = Object.values(PAGE_ITEMS).reduce((sum, items) => sum + Math.ceil(COUNT / items), 0);
  return printRow({
    name: `docker ps with a filter among ${STAND_INS}: requests`,
    ours: String(requests),
    reference: `${pages} pages of sandboxes and of their configurations`,
    ratio: (requests / pages).toFixed(2),
    target: "one for each page",
    met: requests <= pages,
  });
}

async function* measureFullNode(sides) {
  const side = await startFullNode(sides);
  await sleep(SETTLE_S * 1_000);
  yield measureRest(side);
  yield measureTurns(side);
  yield measureList(side);
  await sides.stop();
}

export const FULL_NODE_GROUPS = { "full-node": measureFullNode };
