// Kills a job's leader with -9. Measures how long until its successor writes, against etcd (the
// Debian package) in the same run, and checks that nothing was done twice.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { largeImage } from "./cluster-image.mjs";
import { etcdTakeover } from "./etcd.mjs";
import { follow, startCluster, until } from "./local-cluster.mjs";
import { median, printRow } from "./table.mjs";

const QUICK_ROUNDS = 5;
const LONG_ROUNDS = 3;
const QUICK_TERM_S = 1;
/** Default leader term. */
const LONG_TERM_S = 8;
/** After this time the leader is in the middle of its work. */
const SETTLED_MS = 200;

/**
 * Collects the records of one job as the daemons report them: for each epoch, the nodes that wrote
 * in it.
 */
function watchJob(daemons, signal) {
  const seen = {
    job: undefined,
    latest: undefined,
    /** @type {(record: any) => void} */
    onRecord: () => undefined,
    epochs: new Map(),
  };
  const note = ({ subject, data }) => {
    if (subject !== seen.job || !data?.worked_by || data.epoch === undefined) return;
    const workers = seen.epochs.get(data.epoch) ?? new Set();
    seen.epochs.set(data.epoch, workers.add(data.worked_by));
    seen.onRecord(data);
  };
  return Promise.all(daemons.map((daemon) => follow(daemon, "job", note, signal))).then(() => seen);
}

/**
 * Counts effects that happened twice: epochs in which two nodes wrote, a job that ended more than
 * once or not READY, and surplus templates, artifacts or replicas.
 */
async function doubleEffects(daemon, job, seen, count) {
  const shared = [...seen.epochs.values()].filter((workers) => workers.size > 1).length;
  const of = async (path) => (await daemon.call("GET", path)).items;
  const templates = (await of("/v1/templates")).length;
  const artifacts = (await of("/v1/artifacts")).length;
  const replicas = await of(`/v1/templates/${job.template_id}/replicas`);
  const nodes = new Set(replicas.map(({ node_id }) => node_id)).size;
  if (templates < 1 || artifacts < 1 || nodes < count) throw new Error("the job left too little");
  return shared + (templates - 1) + (artifacts - 1) + (replicas.length - nodes);
}

/**
 * Kills one leader. Returns the milliseconds to the successor's first record, and what was done
 * twice.
 */
async function takeover(term, image) {
  const cluster = await startCluster(3, ["--session-term", String(term)]);
  const abort = new AbortController();
  try {
    const { daemons } = cluster;
    const [first] = daemons;
    await until("three voters", async () => {
      const { quorum } = await first.call("GET", "/v1/cluster");
      return quorum.voters.length === 3 && !quorum.changing;
    });
    const seen = await watchJob(daemons, abort.signal);
    const job = await first.call("POST", "/v1/templates/from-image", {
      source_image_ref: image,
      writable_layer_size: "64Mi",
      container_overrides: { envs: [{ key: "AT", value: String(performance.now()) }] },
    });
    seen.job = job.job_id;
    const running = await until("a leader", async () => {
      const found = await first.call("GET", `/v1/jobs/${job.job_id}`);
      return found.worked_by ? found : undefined;
    });
    const leader = daemons.findIndex((_, index) => running.worked_by === `n${index}`);
    /** @type {number} */
    let takenAt;
    seen.onRecord = ({ worked_by }) => {
      if (worked_by !== running.worked_by) takenAt ??= performance.now();
    };
    await sleep(SETTLED_MS);
    const began = performance.now();
    await daemons[leader].kill();
    await until("a successor", () => takenAt !== undefined, (term + 60) * 1_000);
    const survivor = daemons[(leader + 1) % 3];
    await survivor.finish(job);
    // Restarts the killed daemon on its own data. It must not continue the job.
    await daemons[leader].restart();
    await until("the template on all", async () => {
      const { items } = await survivor.call("GET", `/v1/templates/${job.template_id}/replicas`);
      return items.filter(({ status }) => status === "READY").length === 3;
    });
    const doubled = await doubleEffects(survivor, job, seen, 3);
    return { milliseconds: takenAt - began, doubled };
  } finally {
    abort.abort();
    await cluster.stop();
  }
}

const roundTimes = (rounds) => rounds.map(({ milliseconds }) => milliseconds);
const spread = (times) => times.map((time) => time.toFixed(0)).join(", ");

export async function benchTakeover() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const image = await largeImage(join(work, "image"));
    const quick = [];
    const etcd = [];
    for (let round = 0; round < QUICK_ROUNDS; round++) {
      quick.push(await takeover(QUICK_TERM_S, image));
      etcd.push(await etcdTakeover());
    }
    const long = [];
    for (let round = 0; round < LONG_ROUNDS; round++) long.push(await takeover(LONG_TERM_S, image));
    console.log(`rounds, ms: ${spread(roundTimes(quick))}; etcd ${spread(etcd)}`);
    console.log(`rounds at ${LONG_TERM_S} s, ms: ${spread(roundTimes(long))}`);
    return printRows(quick, etcd, long);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function printRows(quick, etcd, long) {
  const [ours, theirs] = [median(roundTimes(quick)), median(etcd)];
  const slowest = Math.max(...roundTimes(long));
  const limitMs = (LONG_TERM_S + 2) * 1_000;
  const rounds = [...quick, ...long];
  const doubled = rounds.reduce((sum, round) => sum + round.doubled, 0);
  return [
    printRow({
      name: `Leader killed with -9, term ${QUICK_TERM_S} s: until its successor's first accepted record, median of ${QUICK_ROUNDS}`,
      ours: `${ours.toFixed(0)} ms`,
      reference: `etcd, leader killed until the first accepted write, ${theirs.toFixed(0)} ms`,
      ratio: `${(ours / theirs).toFixed(2)}`,
      target: "at most 1",
      met: ours <= theirs,
    }),
    printRow({
      name: `The same with the default term of ${LONG_TERM_S} s, median and slowest of ${LONG_ROUNDS}`,
      ours: `${median(roundTimes(long)).toFixed(0)} ms, ${slowest.toFixed(0)} ms`,
      ratio: `${(slowest / 1_000).toFixed(1)} s`,
      target: `at most ${limitMs / 1_000} s in each`,
      met: slowest <= limitMs,
    }),
    printRow({
      name: `Effects done twice in ${rounds.length} takeovers, the killed node back at the end`,
      ours: `${doubled}`,
      ratio: `${doubled}`,
      target: "0",
      met: doubled === 0,
    }),
  ];
}
