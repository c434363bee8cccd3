// The cost of one operation, with real guests.
import { fork } from "node:child_process";
import { once } from "node:events";
import { run } from "../daemon-process.mjs";
import { readMainThreadS } from "../processor-time.mjs";
import { runTypeScript } from "../typescript.mjs";
import { compare, measure } from "./costs.mjs";

export const COUNTS = { warmUp: 10, runs: 20, execs: 100 };
export const CONTAINER = ["--entrypoint", "busybox", "bench", "true"];

async function repeat(count, work) {
  for (let done = 0; done < count; done++) await work();
}

/** Lets V8 compile the operation's code first. @param work does the operation that many times */
async function measureSides(sides, count, work) {
  const costs = [];
  for (const side of sides) {
    await work(side, COUNTS.warmUp);
    costs.push(await measure(side, count, () => work(side, count)));
  }
  return costs;
}

async function* measureRun(sides) {
  const runs = await measureSides(await sides.getWithDocker(), COUNTS.runs, ({ docker }, count) =>
    repeat(count, () => docker("run", "--rm", ...CONTAINER)),
  );
  yield compare("One docker run --rm: the daemon's main thread", runs, "main", 8);
  console.log(`  requests: ${runs.map(({ requests }) => requests.toFixed(1)).join(" against ")}`);
  yield compare("The same: docker-api's main thread", runs, "api", 4);
  yield compare("The same: all our threads and processes, without QEMU", runs, "all", 2);
}

async function* measureE2b(sides) {
  const cycles = await measureSides(await sides.get(), COUNTS.runs, (side, count) =>
    runTypeScript("e2b-cycles.ts", [side.daemon.url, side.templateId, count]),
  );
  yield compare("Create, command and kill by E2B's SDK: the main thread", cycles, "main", 8);
}

/** @returns the main thread's milliseconds for one exec through bare-server.mjs */
async function measureBareExec({ daemon, sandbox }) {
  const server = fork(new URL("./bare-server.mjs", import.meta.url), [daemon.url]);
  try {
    const [url] = await once(server, "message");
    const exec = () => run({ url }, sandbox, "busybox", "true");
    await repeat(COUNTS.warmUp, exec);
    const before = readMainThreadS(server.pid);
    await repeat(COUNTS.execs, exec);
    return ((readMainThreadS(server.pid) - before) * 1_000) / COUNTS.execs;
  } finally {
    server.kill();
  }
}

async function* measureExec(sides) {
  const execs = await measureSides(await sides.get(), COUNTS.execs, async (side, count) => {
    const { daemon, templateId: template_id } = side;
    side.sandbox ??= await daemon.call("POST", "/v1/sandboxes", { template_id });
    await repeat(count, () => run(daemon, side.sandbox, "busybox", "true"));
  });
  yield compare("One exec: the main thread", execs, "main", 4);
  const floor = { main: await measureBareExec((await sides.get())[0]) };
  const name = "The same for a bare node:http server, with one message to a worker and back";
  compare(name, [floor, execs[1]], "main", 4);
}

export const OPERATION_GROUPS = {
  run: measureRun,
  e2b: measureE2b,
  exec: measureExec,
};
