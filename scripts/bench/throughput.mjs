// Measures the processor time of our own code for one operation, beside release 19376bf9. The main
// thread's share bounds a large host, whatever its guests cost.
import { mkdtempSync, readFileSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { readCpuS, readMainThreadS } from "./processor-time.mjs";
import { prepareRelease } from "./release.mjs";
import { LOOPBACK } from "./sandbox-measures.mjs";
import { printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

const RELEASE = "19376bf9";
const COUNTS = { warmUp: 10, runs: 20, execs: 100, listed: 20 };

async function openSide(start, image, dir) {
  const daemon = await start([...LOOPBACK, "--log-level", "error"]);
  const socket = join(mkdtempSync(join(dir, "api-")), "docker.sock");
  const { stdout, stderr } = await daemon.cli("docker-api", "--socket", socket, "--detach");
  return {
    daemon,
    apiPid: Number(/kill (\d+)/.exec(stdout + stderr)[1]),
    docker: (...words) => execa("docker", ["-H", `unix://${socket}`, ...words]),
    templateId: (await makeDemoTemplate(daemon, image)).template_id,
  };
}

/** The daemon, docker-api and the disk server. Each guest's launcher and filter are left out. */
function listOwnProcesses({ daemon, apiPid }) {
  const isDiskServer = (pid) => {
    try {
      const isNode = readlinkSync(`/proc/${pid}/exe`) === process.execPath;
      return (
        isNode && readFileSync(`/proc/${pid}/status`, "utf8").includes(`PPid:\t${daemon.pid}\n`)
      );
    } catch {
      return false;
    }
  };
  return [daemon.pid, apiPid, ...readdirSync("/proc").filter(isDiskServer)];
}

async function countRequests({ url }) {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const counts = metrics.matchAll(/^\w+_http_requests_total\{.*route="\/v1\/.*\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

/** @returns the costs of each of `count` operations, with the refilling of the warm pool */
async function measure(side, count, work) {
  const { daemon, apiPid } = side;
  await untilPoolIsIdle(daemon);
  const pids = listOwnProcesses(side);
  const readTimes = () => ({
    main: readMainThreadS(daemon.pid) * 1_000,
    api: readMainThreadS(apiPid) * 1_000,
    all: pids.reduce((sum, pid) => sum + readCpuS(pid), 0) * 1_000,
  });
  const before = { requests: await countRequests(daemon), ...readTimes() };
  await work();
  await untilPoolIsIdle(daemon);
  const after = { ...readTimes(), requests: await countRequests(daemon) };
  return Object.fromEntries(
    Object.keys(after).map((key) => [key, (after[key] - before[key]) / count]),
  );
}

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

function compare(name, costs, field, parts) {
  const [ours, theirs] = costs.map((one) => one[field]);
  return printRow({
    name,
    ours: `${ours.toFixed(1)} ms`,
    reference: `${theirs.toFixed(1)} ms of release ${RELEASE}`,
    ratio: (ours / theirs).toFixed(2),
    target: `at most 1/${parts}`,
    met: ours <= theirs / parts,
  });
}

async function* compareSides(sides) {
  const container = ["--entrypoint", "busybox", "bench", "true"];
  const runs = await measureSides(sides, COUNTS.runs, ({ docker }, count) =>
    repeat(count, () => docker("run", "--rm", ...container)),
  );
  yield compare("One docker run --rm: the daemon's main thread", runs, "main", 8);
  console.log(`  requests: ${runs.map(({ requests }) => requests.toFixed(1)).join(" against ")}`);
  yield compare("The same: docker-api's main thread", runs, "api", 4);
  yield compare(
    "The same: all threads of the daemon, docker-api and the disk server",
    runs,
    "all",
    2,
  );

  const cycles = await measureSides(sides, COUNTS.runs, ({ daemon, templateId }, count) =>
    runTypeScript("e2b-cycles.ts", [daemon.url, templateId, count]),
  );
  yield compare("Create, command and kill by E2B's SDK: the main thread", cycles, "main", 8);

  const execs = await measureSides(sides, COUNTS.execs, async (side, count) => {
    const { daemon, templateId: template_id } = side;
    side.sandbox ??= await daemon.call("POST", "/v1/sandboxes", { template_id });
    await repeat(count, () => run(daemon, side.sandbox, "busybox", "true"));
  });
  yield compare("One exec: the main thread", execs, "main", 4);

  const lists = [];
  for (const side of sides) {
    await repeat(COUNTS.listed, () => side.docker("create", "--label", "listed", ...container));
    lists.push(await measure(side, 1, () => side.docker("ps", "-a", "--filter", "label=listed")));
  }
  const [ours, theirs] = lists.map(({ requests }) => requests);
  yield printRow({
    name: `docker ps with a filter that ${COUNTS.listed} containers fit: requests`,
    ours: String(ours),
    reference: `${theirs} of release ${RELEASE}`,
    ratio: (ours / theirs).toFixed(2),
    target: "the list, and one for each page",
    met: ours <= 2,
  });
}

export async function benchThroughput() {
  const release = await prepareRelease(RELEASE);
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const [sides, rows] = [[], []];
  try {
    const { reference } = await assembleDemoImage(join(dir, "image"));
    const archive = join(dir, "image.tar");
    await execa("skopeo", ["copy", reference, `docker-archive:${archive}:bench:latest`]);
    for (const start of [startDaemon, release.start]) {
      sides.push(await openSide(start, reference, dir));
      await sides.at(-1).docker("load", "-i", archive);
    }
    for await (const row of compareSides(sides)) rows.push(row);
    return rows;
  } finally {
    for (const { daemon, apiPid } of sides) {
      process.kill(apiPid);
      await daemon.deleteSandboxes().finally(daemon.stop);
    }
    rmSync(dir, { recursive: true, force: true });
  }
}
