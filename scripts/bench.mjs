// Measures the figures of docs/reference/figures.md, as ratios within one run on this machine.
// `npm run bench -- image` runs one part; `--help` lists them.
import { cpus, loadavg, totalmem } from "node:os";
import { provide } from "./setup/provide.mjs";

const parts = {
  quick: async () => (await import("./bench/quick.mjs")).measureHost(),
  run: async () => (await import("./bench/run.mjs")).benchRun(),
  "first-run": async () => (await import("./bench/run.mjs")).benchFirstRun(),
  throughput: async (groups) => (await import("./bench/throughput.mjs")).benchThroughput(groups),
  commands: async () => (await import("./bench/commands.mjs")).benchCommands(),
  image: async () => (await import("./bench/image.mjs")).benchImage(),
  "image-speed": async () => (await import("./bench/image-speed.mjs")).benchImageSpeed(),
  "image-tools": async () => (await import("./bench/image-speed.mjs")).benchImageTools(),
  "image-family": async (groups) =>
    (await import("./bench/image-family.mjs")).benchImageFamily(groups),
  "image-fleet": async (count) => (await import("./bench/image-fleet.mjs")).benchImageFleet(count),
  rollout: async (groups) => (await import("./bench/rollout.mjs")).benchRollout(groups),
  phases: async () => (await import("./bench/phases.mjs")).benchPhases(),
  start: async () => (await import("./bench/start.mjs")).benchStart(),
  sandboxes: async () => (await import("./bench/sandboxes.mjs")).benchSandboxes(),
  base: async () => (await import("./bench/base-snapshot.mjs")).benchBaseSnapshot(),
  processes: async () => (await import("./bench/processes.mjs")).benchProcesses(),
  transfers: async () => (await import("./bench/transfers.mjs")).benchTransfers(),
  network: async (rounds) => (await import("./bench/network.mjs")).benchNetwork(rounds),
  sleep: async () => (await import("./bench/sleep.mjs")).benchSleep(),
  environments: async () => (await import("./bench/environments.mjs")).benchEnvironments(),
  binds: async () => (await import("./bench/binds.mjs")).benchBinds(),
  secrets: async () => (await import("./bench/secrets.mjs")).benchSecrets(),
  "disk-sync": async () => (await import("./bench/disk-sync.mjs")).benchDiskSync(),
  "disk-layers": async () => (await import("./bench/disk-layers.mjs")).benchDiskLayers(),
  density: async (groups) => (await import("./bench/density.mjs")).benchDensity(groups),
  "layer-reads": async () => (await import("./bench/layer-reads.mjs")).benchLayerReads(),
  neighbours: async () => (await import("./bench/neighbours.mjs")).benchNeighbours(),
  guest: async () => (await import("./bench/guest.mjs")).benchGuest(),
  e2b: async () => (await import("./bench/e2b.mjs")).benchE2b(),
  builds: async () => (await import("./bench/builds.mjs")).benchBuilds(),
  copy: async () => (await import("./bench/copy.mjs")).benchCopy(false),
  "copy-guest": async () => (await import("./bench/copy.mjs")).benchCopy(true),
  cluster: async () => (await import("./bench/cluster.mjs")).benchCluster(),
  uninvolved: async () => (await import("./bench/uninvolved.mjs")).benchUninvolved(),
  takeover: async () => (await import("./bench/takeover.mjs")).benchTakeover(),
  records: async () => (await import("./bench/records.mjs")).benchRecords(),
  swarm: async () => (await import("./bench/swarm.mjs")).benchSwarm(),
  "on-demand": async () => (await import("./bench/on-demand.mjs")).benchOnDemand(),
  "cold-start": async (rounds) => (await import("./bench/cold-start.mjs")).benchColdStart(rounds),
  "chunk-versions": async () => (await import("./bench/on-demand.mjs")).benchChunkVersions(),
  thousand: async () => (await import("./bench/thousand.mjs")).benchThousand(),
  idle: async () => (await import("./bench/idle.mjs")).benchIdle(),
  snapshot: async () => (await import("./bench/snapshot.mjs")).benchSnapshot(),
  layers: async () => (await import("./bench/layers.mjs")).benchLayers(),
  move: async () => (await import("./bench/move.mjs")).benchMove(),
  scale: async () => (await import("./bench/scale.mjs")).benchScale(),
  growth: async (groups) => (await import("./bench/growth.mjs")).benchGrowth(groups),
  lists: async () => (await import("./bench/lists.mjs")).benchLists(),
  pages: async () => (await import("./bench/pages.mjs")).benchPages(),
  inventory: async () => (await import("./bench/lists.mjs")).benchSandboxList(),
  placement: async () => (await import("./bench/placement.mjs")).benchPlacement(),
  overload: async () => (await import("./bench/overload.mjs")).benchOverload(),
  backup: async () => (await import("./bench/backup.mjs")).benchBackup(),
  service: async () => (await import("./bench/service.mjs")).benchService(),
};
const wanted = process.argv.slice(2);
const names = Object.keys(parts).join(", ");
if (wanted.includes("--help") || wanted.includes("-h")) {
  console.log(
    `npm run bench -- [part...]: the figures of docs/reference/figures.md; all parts, or some of\n  ${names}\n` +
      "image-family=GROUP,... measures some of pulls, equal-files, builds, stages, large-builds, children, booted, sequential, runs, python\n" +
      "throughput=GROUP,... measures some of run, e2b, exec, floor, steady, download, output, pause, private, memory, full-node, dockerd-runs, dockerd-copies\n" +
      "density=GROUP,... measures some of read, pause-read, pause-write, pause-exit, repeat, wakes, layer-reads, full-node, cold-start, idle-node; the word alone leaves out the release and dockerd\n" +
      "rollout=GROUP,... measures clusters of that many nodes, starts, warm or saves; the default is all, with 1, 3 and 8 nodes\n" +
      "growth=GROUP,... measures some of records, disks\n" +
      "network=COUNT measures that many rounds in place of 12\n" +
      "cold-start=COUNT measures that many rounds in place of 3\n" +
      "image-fleet=COUNT pulls that many images in place of 500",
  );
  process.exit(0);
}
const unknown = wanted.filter((name) => !(name.split("=")[0] in parts));
if (unknown.length > 0) {
  console.error(`unknown: ${unknown.join(", ")}; one of ${names}`);
  process.exit(2);
}
// An operator's host must not get the programs that the other parts compare with.
const ALL_NEEDS = [
  ...[
    "demo",
    "utilities",
    "buildah",
    "chromium",
    "compilers",
    "comparisons",
    "debootstrap",
    "docker",
  ],
  ...["dockerd", "npm-clients", "oci-tools", "qemu-img", "registry", "xfs"],
];
provide(wanted.join() === "quick" ? ["demo"] : ALL_NEEDS);
console.log(
  `${cpus().length} cores ${cpus()[0]?.model ?? ""}, ${Math.round(totalmem() / 2 ** 30)} GiB, ` +
    `Node ${process.version}, load ${loadavg()[0].toFixed(2)}`,
);
const rows = [];
for (const name of wanted.length > 0 ? wanted : Object.keys(parts)) {
  console.log(`\n# ${name}`);
  const [part, argument] = name.split("=");
  rows.push(...(await parts[part](argument)));
}
const missed = rows.filter((row) => !row.met);
if (rows.length > 0) console.log(`\n${rows.length - missed.length} of ${rows.length} targets met`);
