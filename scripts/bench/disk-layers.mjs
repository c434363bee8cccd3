// Measures the saves and transfers of a sandbox that has written 2 GiB, and 1 MiB more since its
// last save. WRITTEN_MIB and SAVES set other sizes.
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { median, printRow } from "./table.mjs";

const MIB = 1024 ** 2;
const WRITTEN_MIB = Number(process.env.WRITTEN_MIB ?? 2_048);
const SAVES = Number(process.env.SAVES ?? 200);
const ROUNDS = 7;
const FORKS = 25;
/** Merges and the collector follow a save within this time. */
const BACKGROUND_MS = 1_500;

/** Past the guest's cache, so that its memory stays small. The data cannot be compressed. */
const write = (file, mib) => `head -c ${MIB} /dev/urandom > /dev/shm/r
  busybox seq ${mib} | busybox sed 's,.*,/dev/shm/r,' | busybox xargs cat |
  busybox dd of=${file} bs=1M iflag=fullblock oflag=direct conv=notrunc; busybox sync`;

const sum = (numbers) => numbers.reduce((all, one) => all + one, 0);

const atMost = (name, ours, value, limit, unit = "") =>
  printRow({
    name,
    ours,
    ratio: value.toFixed(2) + unit,
    target: `at most ${limit}${unit}`,
    met: value <= limit,
  });

/** By thread, because the count of a process includes the VMs that it has reaped. */
const readWrites = ({ pid }) =>
  new Map(
    readdirSync(`/proc/${pid}/task`).map((id) => [
      id,
      Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/task/${id}/io`, "utf8"))[1]),
    ]),
  );

/** By name: the sizes of the packs of saved memory. */
function listPacks({ dataDir }) {
  const found = spawnSync("find", [dataDir, "-name", "*memory.pack-*", "-printf", "%f %s\n"], {
    encoding: "utf8",
  });
  return new Map(
    [...found.stdout.matchAll(/pack-(\w+) (\d+)/g)].map(([, name, size]) => [name, Number(size)]),
  );
}

function usedMib({ dataDir }) {
  const { stdout } = spawnSync("du", ["-csk", "sandboxes", "templates", "content"], {
    cwd: dataDir,
    encoding: "utf8",
  });
  return Number(/(\d+)\s+\S+\s*$/.exec(stdout)[1]) / 1_024;
}

async function start(daemon, request) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { node: "self", ...request });
  const path = `/v1/sandboxes/${sandbox.sandbox_id}`;
  const shell = (script) => run(daemon, sandbox, "sh", "-ec", script);
  let changes = 0;
  return {
    dir: join(daemon.dataDir, "sandboxes", sandbox.sandbox_id),
    shell,
    change: () => shell(write(`/change-${changes++}`, 1)),
    post: (verb, body = {}) => daemon.call("POST", `${path}/${verb}`, body),
    get: () => daemon.call("GET", path),
    remove: () => daemon.call("DELETE", path),
  };
}

async function removeForks(daemon, { items }) {
  for (const { sandbox } of items)
    await daemon.call("DELETE", `/v1/sandboxes/${sandbox.sandbox_id}`);
}

const OPERATIONS = {
  pause: { run: (box) => box.post("pause"), undo: (box) => box.post("resume") },
  sleep: {
    // Measured from the moment in which the daemon begins it.
    async begin({ dir }) {
      while (!["paused.new", "paused"].some((name) => existsSync(join(dir, name)))) await sleep(1);
    },
    async run(box) {
      while ((await box.get()).asleep_since === undefined) await sleep(5);
    },
  },
  snapshot: {
    run: (box) => box.post("snapshots"),
    undo: (_, daemon, { snapshot_id }) => daemon.call("DELETE", `/v1/snapshots/${snapshot_id}`),
  },
  fork: { run: (box) => box.post("fork"), undo: (_, daemon, forks) => removeForks(daemon, forks) },
};

async function measureSave(daemon, box, operation) {
  await box.change();
  const [writes, packs] = [readWrites(daemon), listPacks(daemon)];
  await operation.begin?.(box);
  const began = performance.now();
  const result = await operation.run(box);
  const ms = performance.now() - began;
  const memory = sum([...listPacks(daemon)].map(([name, size]) => (packs.has(name) ? 0 : size)));
  const writtenMib = () =>
    (sum([...readWrites(daemon)].map(([id, bytes]) => bytes - (writes.get(id) ?? 0))) - memory) /
    MIB;
  const mib = writtenMib();
  await sleep(BACKGROUND_MS);
  const withMergesMib = writtenMib();
  await operation.undo?.(box, daemon, result);
  return { ms, mib, withMergesMib };
}

/** @param sources the snapshots of the full and of the empty sandbox */
async function saveRows(daemon, sources) {
  const rows = [];
  for (const [name, operation] of Object.entries(OPERATIONS)) {
    const boxes = [];
    for (const template_id of sources)
      boxes.push(
        await start(daemon, { template_id, ...(name === "sleep" && { sleep_after_s: 1 }) }),
      );
    const [full, empty] = [[], []];
    for (let round = 0; round < ROUNDS; round++) {
      full.push(await measureSave(daemon, boxes[0], operation));
      empty.push(await measureSave(daemon, boxes[1], operation));
    }
    const [fullMs, emptyMs] = [full, empty].map((all) => median(all.map(({ ms }) => ms)));
    const own = `${median(full.map(({ mib }) => mib)).toFixed(2)} MiB; on average with the merges after it`;
    rows.push(
      atMost(
        `Written by a ${name}, beyond the memory's pages`,
        own,
        sum(full.map((one) => one.withMergesMib)) / ROUNDS,
        5,
        " MiB",
      ),
      atMost(
        `Time of a ${name}, against an empty disk`,
        `${fullMs.toFixed(0)} against ${emptyMs.toFixed(0)} ms`,
        fullMs / emptyMs,
        1.5,
      ),
    );
    for (const box of boxes) await box.remove();
  }
  return rows;
}

async function forksRow(daemon, box, baseMib) {
  const sizes = [];
  for (const count of [1, FORKS]) {
    await box.change();
    const forks = await box.post("fork", { count });
    await sleep(BACKGROUND_MS);
    sizes.push(usedMib(daemon) - baseMib);
    await removeForks(daemon, forks);
  }
  return atMost(
    `${FORKS} forks on disk, against one`,
    `${sizes[1].toFixed(0)} against ${sizes[0].toFixed(0)} MiB`,
    sizes[1] / sizes[0],
    1.1,
  );
}

async function transferRows(daemon, template_id) {
  const readSent = async () => {
    const text = await (await fetch(`${daemon.url}/metrics`)).text();
    return sum(
      [...text.matchAll(/^templatecenter_p2p_bytes_total\{.*"copies".* (\S+)$/gm)].map(
        ([, bytes]) => Number(bytes),
      ),
    );
  };
  const moved = await start(daemon, { template_id });
  await moved.post("move", { node: "n1" });
  const [moves, checkpoints] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    await moved.change();
    moves.push((await moved.post("move", { node: `n${round % 2}` })).sent_bytes / MIB);
  }
  const durable = await start(daemon, { template_id, durable: true });
  await durable.post("pause");
  for (let round = 0; round < ROUNDS; round++) {
    await durable.post("resume");
    await durable.change();
    const before = await readSent();
    await durable.post("pause");
    checkpoints.push(((await readSent()) - before) / MIB);
  }
  for (const box of [moved, durable]) await box.remove();
  return Object.entries({ "a checkpoint": checkpoints, "a move back": moves }).map(([name, all]) =>
    atMost(
      `Sent by ${name}, with its memory`,
      `median ${median(all).toFixed(2)} MiB; most`,
      Math.max(...all),
      5,
      " MiB",
    ),
  );
}

/** Returns MiB per second for each sandbox. They take turns, because a host's speed drifts. */
async function measureReading(...boxes) {
  const speeds = boxes.map(() => []);
  for (let round = 0; round < 5; round++) {
    for (const [at, box] of boxes.entries()) {
      const began = performance.now();
      await box.shell("busybox dd if=/large of=/dev/null bs=1M iflag=direct");
      speeds[at].push(WRITTEN_MIB / ((performance.now() - began) / 1_000));
    }
  }
  return speeds.map(median);
}

/** @param firstSave the snapshot that has the disk as it was before these saves */
async function manySavesRows(daemon, box, firstSave) {
  const beforeMib = usedMib(daemon);
  await box.shell(write("/source", 50));
  for (let save = 0; save < SAVES; save++) {
    await box.shell(
      "busybox dd if=/large of=/source bs=1M count=50 iflag=direct oflag=direct conv=notrunc",
    );
    await OPERATIONS.snapshot.undo(box, daemon, await box.post("snapshots"));
  }
  await sleep(2 * BACKGROUND_MS);
  const grownMib = usedMib(daemon) - beforeMib;
  const earlier = await start(daemon, { template_id: firstSave });
  const [speed, after] = await measureReading(earlier, box);
  await earlier.remove();
  const layers = readdirSync(join(box.dir, "disk")).filter((name) =>
    name.endsWith(".layer"),
  ).length;
  return [
    printRow({
      name: `Reading the disk after ${SAVES} saves, in ${layers} layers`,
      ours: `${after.toFixed(0)} MiB/s`,
      reference: `${speed.toFixed(0)} MiB/s before them`,
      ratio: (after / speed).toFixed(2),
      target: "at least 0.8",
      met: after >= 0.8 * speed,
    }),
    atMost(
      `Space after ${SAVES} saves that each rewrite the same 50 MiB`,
      `${grownMib.toFixed(0)} MiB`,
      grownMib / 50,
      3,
    ),
  ];
}

export async function benchDiskLayers() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { daemons, stop } = await startCluster(2, ["--driver", "qemu", "--sandbox-pool-size", "0"]);
  const [daemon] = daemons;
  try {
    const { template_id } = await makeDemoTemplate(
      daemon,
      (await assembleDemoImage(work)).reference,
      "4Gi",
    );
    const [full, empty] = [
      await start(daemon, { template_id }),
      await start(daemon, { template_id }),
    ];
    const baseMib = usedMib(daemon);
    await full.shell(write("/large", WRITTEN_MIB));
    const sources = [];
    for (const box of [full, empty]) sources.push((await box.post("snapshots")).snapshot_id);
    return [
      ...(await saveRows(daemon, sources)),
      await forksRow(daemon, full, baseMib),
      ...(await manySavesRows(daemon, full, sources[0])),
      ...(await transferRows(daemon, sources[0])),
    ];
  } finally {
    for (const one of daemons) await one.deleteSandboxes();
    await stop();
    rmSync(work, { recursive: true, force: true });
  }
}
