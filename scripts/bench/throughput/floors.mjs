// Rows without a target of their own, which explain those of operations.mjs: what Node.js needs for
// the same operation, and what both cost once their code is hot.
import { startDaemon } from "../daemon-process.mjs";
import { convertImage } from "../sandbox-measures.mjs";
import { printRow } from "../table.mjs";
import { runTypeScriptAside } from "../typescript.mjs";
import { startBareNode } from "./bare-node.mjs";
import { measure } from "./costs.mjs";
import { runContainer } from "./docker-requests.mjs";
import { CONTAINER, COUNTS } from "./operations.mjs";
import { prepareStandIn } from "./stand-in.mjs";

/** About what an emulated guest takes for each step of a run. */
const STEP_MS = 80;
const STEADY = { warmUp: 300, runs: 100, atOnce: 8 };
const PARTS = {
  main: "the daemon's main thread",
  api: "docker-api's main thread",
  all: "all threads and processes, without QEMU",
};

async function repeat(count, atOnce, work) {
  let left = count;
  const repeatSome = async () => {
    while (left-- > 0) await work();
  };
  await Promise.all(Array.from({ length: atOnce }, repeatSome));
}

function* compareParts(name, ours, bare, fields = Object.keys(PARTS)) {
  for (const field of fields) {
    yield printRow({
      name: `${name}: ${PARTS[field]}`,
      ours: `${ours[field].toFixed(1)} ms`,
      reference: `${bare[field].toFixed(1)} ms of a bare node:http server`,
      ratio: (ours[field] / bare[field]).toFixed(1),
      target: "none",
      met: true,
    });
  }
}

/** The bare node works during our runs, so that it has their pace and their evicted caches. */
async function* measureFloor(sides) {
  await sides.stop();
  const side = await sides.start("ours");
  await sides.addDocker(side);
  const bare = await startBareNode(sides.dir, STEP_MS);
  async function measureBoth(work) {
    await work(COUNTS.warmUp);
    let ours;
    const theirs = await bare.measure(COUNTS.runs, async () => {
      ours = await measure(side, COUNTS.runs, () => work(COUNTS.runs));
    });
    return [ours, theirs];
  }
  try {
    const run = () => Promise.all([side.docker("run", "--rm", ...CONTAINER), bare.run()]);
    const runs = await measureBoth((count) => repeat(count, 1, run));
    yield* compareParts("Floor of one docker run --rm", ...runs);
    const cycles = await measureBoth((count) =>
      Promise.all([
        runTypeScriptAside("e2b-cycles.ts", [side.daemon.url, side.templateId, count]),
        repeat(count, 1, bare.cycle),
      ]),
    );
    yield* compareParts("Floor of a create, a command and a kill", ...cycles, ["main"]);
  } finally {
    bare.stop();
    await sides.stop();
  }
}

async function* measureSteady(sides) {
  await sides.stop();
  const flags = ["--driver", "qemu"];
  const daemon = await startDaemon(flags, undefined, [], undefined, prepareStandIn(sides.dir));
  const side = sides.add({ daemon, hasStandIns: true });
  await sides.addDocker(side);
  const bare = await startBareNode(sides.dir, 0);
  const { warmUp, runs, atOnce } = STEADY;
  async function measureHot(measureOne, work) {
    await work(warmUp);
    return measureOne(runs, () => work(runs));
  }
  const measureOurs = (work) => measureHot((...args) => measure(side, ...args), work);
  const measureBare = (one) => measureHot(bare.measure, (count) => repeat(count, atOnce, one));
  const how = `${atOnce} at once after ${warmUp} others, with stand-ins for QEMU`;
  try {
    const run = () => runContainer(side.socket, { Image: "bench", Entrypoint: ["true"] });
    const ours = await measureOurs((count) => repeat(count, atOnce, run));
    yield* compareParts(`docker run --rm, ${how}`, ours, await measureBare(bare.run));
    const { template_id } = await convertImage(daemon, await sides.image());
    const cycles = await measureOurs((count) =>
      runTypeScriptAside("e2b-cycles.ts", [daemon.url, template_id, count, atOnce]),
    );
    const name = `Create, command and kill by E2B's SDK, ${how}`;
    yield* compareParts(name, cycles, await measureBare(bare.cycle), ["main"]);
  } finally {
    bare.stop();
    await sides.stop();
  }
}

export const FLOOR_GROUPS = { floor: measureFloor, steady: measureSteady };
