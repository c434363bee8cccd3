// Measures the time and the bytes from the request for a template until it is READY on all nodes.
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster, until } from "../local-cluster.mjs";
import { makeNetwork } from "../namespaces.mjs";
import { time } from "../sandbox-measures.mjs";
import { median, printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";
import { COMMAND, MIB, createTemplate, measureDisk, untilResponding } from "./services.mjs";

const FURTHER_IMAGES = 3;
/** Lets the nodes remove what a job or a deleted sandbox has left. */
const SETTLE_MS = 4_000;

const seconds = (ms) => `${(ms / 1_000).toFixed(1)} s`;
const mib = (value) => `${value.toFixed(0)} MiB`;

function hasStandby({ dataDir }) {
  try {
    return readdirSync(join(dataDir, "sandboxes/.waiting")).length > 0;
  } catch {
    return false;
  }
}

async function settle(daemons) {
  await sleep(SETTLE_MS);
  await Promise.all(daemons.map(untilPoolIsIdle));
}

/** Each figure is that of the median node. The node that makes the template receives least. */
async function measureCost({ daemons, hosts }, work) {
  const read = () => ({
    disk: daemons.map(measureDisk),
    sent: hosts.map((host) => host.traffic().received / MIB),
  });
  await settle(daemons);
  const before = read();
  const ms = await time(work);
  await settle(daemons);
  const after = read();
  const grown = (name) => median(after[name].map((value, at) => value - before[name][at]));
  return { ms, disk: grown("disk"), sent: grown("sent") };
}

async function timeRun(daemons, image) {
  const [daemon] = daemons;
  await settle(daemons);
  const ms = await time(async () => {
    const found = await daemon.call("POST", "/v1/images/template", { image });
    if (found.job_id !== undefined) await daemon.finish(found);
    const { template_id } = found;
    const sandbox = await daemon.call("POST", "/v1/sandboxes", {
      template_id,
      idle: true,
      main: { command: COMMAND },
    });
    await daemon.call("POST", `/v1/sandboxes/${sandbox.sandbox_id}/start`, {});
    await untilResponding(daemon, sandbox);
  });
  await daemon.deleteSandboxes();
  return ms;
}

async function measureCommit(cluster, template_id) {
  const [daemon] = cluster.daemons;
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  await untilResponding(daemon, sandbox);
  const cost = await measureCost(cluster, () =>
    daemon.cli("tpl", "commit", sandbox.sandbox_id, "--wait"),
  );
  await daemon.deleteSandboxes();
  return cost;
}

async function measureSide(count, withVersion, { flags = [], main = undefined }) {
  const network = makeNetwork(count);
  const { hosts } = network;
  const { daemons, stop } = await startCluster(count, ["--driver", "qemu", ...flags], hosts, main);
  try {
    await until("the nodes' base snapshots", () => daemons.every(hasStandby), 600_000);
    let job;
    const create = (image) =>
      measureCost({ daemons, hosts }, async () => (job = await createTemplate(daemons[0], image)));
    const first = await withVersion(create);
    const [further, runs] = [[], []];
    while (further.length < FURTHER_IMAGES) {
      further.push(await withVersion(create));
      runs.push(await withVersion((image) => timeRun(daemons, image)));
    }
    const middle = (name) => median(further.map((cost) => cost[name]));
    return {
      first,
      further: { ms: middle("ms"), disk: middle("disk"), sent: middle("sent") },
      runMs: median(runs),
      commit: await measureCommit({ daemons, hosts }, job.template_id),
    };
  } finally {
    await daemons[0].deleteSandboxes().finally(stop);
    network.remove();
  }
}

export async function measureNodes(count, withVersion, release) {
  const ours = await measureSide(count, withVersion, {});
  const theirs = await measureSide(count, withVersion, release);
  const on = count === 1 ? "1 node" : `${count} nodes`;
  const describe = ({ ms, sent, disk }) =>
    `${seconds(ms)}, ${mib(sent)} sent, ${mib(disk)} of disk`;
  for (const name of ["first", "further", "commit"]) {
    const what = name === "commit" ? "A commit" : `A ${name} image`;
    console.log(
      `${what} on ${on}, for each node\n  ${describe(ours[name])}; 0.5.0: ${describe(theirs[name])}`,
    );
  }
  const toRatio = ({ further, runMs }) => further.ms / runMs;
  const limited = (name, read, limit) =>
    printRow({
      name: `${name} of ${on}`,
      ours: mib(read(ours)),
      reference: `${mib(read(theirs))} of 0.5.0`,
      ratio: (read(ours) / read(theirs)).toFixed(2),
      target: `at most ${limit} MiB`,
      met: read(ours) <= limit,
    });
  return [
    printRow({
      name: `A further image until READY on ${on}, median of ${FURTHER_IMAGES} (0.5.0: ${toRatio(theirs).toFixed(2)} times)`,
      ours: seconds(ours.further.ms),
      reference: `${seconds(ours.runMs)} for \`run\` until it responds`,
      ratio: toRatio(ours).toFixed(2),
      target: "at most 1.5",
      met: toRatio(ours) <= 1.5,
    }),
    ...(count > 1
      ? [limited("A further image: sent to each", (side) => side.further.sent, 20)]
      : []),
    limited("A further image: disk on each", (side) => side.further.disk, 45),
    limited("A commit: disk on each", (side) => side.commit.disk, 50),
  ];
}
