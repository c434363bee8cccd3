// Compares guests that read packs through the disk server with guests of the last release whose
// holders kept whole files. The two take turns, and the host has all files in memory.
import { execa } from "execa";
import { run, startDaemon } from "../daemon-process.mjs";
import { prepareRelease } from "../release.mjs";
import { convertImage, time } from "../sandbox-measures.mjs";
import { median, printRow } from "../table.mjs";
import { readAllCpuMs, seconds, untilQuiet } from "./costs.mjs";
import { plainDebianLayer, randomLayer, taskLayer } from "./layers.mjs";

const RELEASE = "19376bf9";
const GUESTS = 20;
/** Single reads vary by a factor of two, so a median needs this many. */
const FILES = { count: 11, mebibytes: 64 };
const ROUNDS = { python: 3, run: 9 };
const DROP_CACHES = "echo 3 >/proc/sys/vm/drop_caches";
/** Longer than the pause before the warm pool is filled again, and more than 40 idle guests use. */
const QUIET = { quietMs: 750, cores: 0.4 };

/** Downloads the release, which is not possible in the bench's namespaces. */
export const prepareWholeFiles = () => prepareRelease(RELEASE);

/** @returns the median time and processor time of each side */
async function alternate(sides, rounds, work, /** @type {Function} */ prepare = () => undefined) {
  const results = sides.map(() => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, side] of sides.entries()) {
      await untilQuiet(QUIET);
      await prepare(side, round);
      const before = readAllCpuMs();
      const ms = await time(() => work(side, round));
      results[at].push({ ms, cpuMs: readAllCpuMs() - before });
    }
  }
  return results.map((all) => ({
    ms: median(all.map(({ ms }) => ms)),
    cpuMs: median(all.map(({ cpuMs }) => cpuMs)),
  }));
}

function compare(name, [ours, theirs], format = seconds) {
  const row = printRow({
    name,
    ours: format(ours.ms),
    reference: `${format(theirs.ms)} on whole files`,
    ratio: (theirs.ms / ours.ms).toFixed(2),
    target: "at least 0.8 of the speed",
    met: theirs.ms / ours.ms >= 0.8,
  });
  console.log(`  processor time: ${seconds(ours.cpuMs)} against ${seconds(theirs.cpuMs)}`);
  return row;
}

const start = (daemon, request) => daemon.call("POST", "/v1/sandboxes", request);

async function* compareSequential(sides, image) {
  for (const side of sides) {
    side.reader = await start(side.daemon, await convertImage(side.daemon, image));
    await run(side.daemon, side.reader, "dd", "if=/usr/bin/git", "of=/dev/null", "bs=1M");
  }
  const read = ({ daemon, reader }, n) =>
    run(daemon, reader, "dd", `if=/task/${n}`, "of=/dev/null", "bs=1M");
  async function prepare({ daemon, reader }, n) {
    // A host may drop unused files from its memory within a minute. tar skips their holes.
    const cwd = daemon.dataDir;
    await execa("sh", ["-c", "tar --sparse -c artifacts | cat >/dev/null"], { cwd });
    // The read gets the last file's memory. New memory costs a nested host more than the read.
    const last = (n || FILES.count) - 1;
    await run(daemon, reader, "dd", `if=/task/${last}`, "iflag=nocache", "count=0");
  }
  const rate = (ms) => `${(FILES.mebibytes / (ms / 1_000)).toFixed(0)} MiB/s`;
  const title = `One sequential read of ${FILES.mebibytes} MiB, median of ${FILES.count} files`;
  yield compare(title, await alternate(sides, FILES.count, read, prepare), rate);
  for (const { daemon, reader } of sides) await run(daemon, reader, "sh", "-c", DROP_CACHES);
  const again = await alternate(sides, FILES.count, read, prepare);
  yield compare("The same, when the node has read these files before", again, rate);
  for (const { daemon } of sides) await daemon.deleteSandboxes();
}

/** Converts more images on both sides, until each has that many. */
async function provideImages(sides, registry, count) {
  for (let n = sides[0].images.length; n < count; n++) {
    const image = registry.add(`guest-${n}`, [await plainDebianLayer(), await taskLayer()]);
    const convert = async ({ daemon, images }) =>
      images.push({ image, request: await convertImage(daemon, image) });
    await Promise.all(sides.map(convert));
  }
}

export const READING_GROUPS = {
  async *sequential(sides, registry) {
    const layers = [await plainDebianLayer(), await randomLayer(FILES.count, FILES.mebibytes)];
    yield* compareSequential(sides, registry.add("files", layers));
  },
  async *runs(sides, registry) {
    await provideImages(sides, registry, ROUNDS.run + 1);
    const runImage = ({ daemon, images }, n) => daemon.cli("run", "--rm", images[n].image, "true");
    // A node's first guest also starts the disk server.
    for (const side of sides) await runImage(side, ROUNDS.run);
    const runs = await alternate(sides, ROUNDS.run, runImage);
    yield compare(`run --rm IMAGE true, median of ${ROUNDS.run} images`, runs);
  },
  async *python(sides, registry) {
    await provideImages(sides, registry, GUESTS);
    const startAll = async (side) => {
      side.guests = [];
      for (const { request } of side.images) side.guests.push(await start(side.daemon, request));
    };
    await Promise.all(sides.map(startAll));
    const script = `${DROP_CACHES}; python3 -c pass`;
    const python = await alternate(sides, ROUNDS.python, ({ daemon, guests }) =>
      Promise.all(guests.map((guest) => run(daemon, guest, "sh", "-c", script))),
    );
    yield compare(`${GUESTS} guests of different images start Python at once`, python);
    for (const { daemon } of sides) await daemon.deleteSandboxes();
  },
};

/** @param release the result of `prepareWholeFiles` */
export async function* measureReading(registry, groups, { main, flags }) {
  const daemons = await Promise.all([startDaemon(), startDaemon(flags, undefined, [], main)]);
  const sides = daemons.map((daemon) => ({ daemon, images: [] }));
  try {
    for (const name of groups) yield* READING_GROUPS[name](sides, registry);
  } finally {
    await Promise.all(daemons.map((daemon) => daemon.stop()));
  }
}
