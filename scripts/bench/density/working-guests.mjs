// Measures the memory of containers that work, and what returning it costs them, beside release
// 0.4.0 and dockerd. The image is Debian with Python, and guests have the default size.
// CONTAINERS sets the number of readers, and DAEMON_FLAGS gives flags to this version's daemon.
import { setTimeout as sleep } from "node:timers/promises";
import { startCountingRegistry } from "../../lib/counting-registry.mjs";
import { seconds } from "../family/costs.mjs";
import { measureIsolated } from "../family/isolate.mjs";
import { plainDebianLayer, randomLayer } from "../family/layers.mjs";
import { prepareRelease } from "../release.mjs";
import { time } from "../sandbox-measures.mjs";
import { printRow } from "../table.mjs";
import { startDockerEngine, startOurEngine } from "./engines.mjs";

const RELEASE = "df53355a";
const CONTAINERS = Number(process.env.CONTAINERS ?? 6);
/** With Debian's 9,300 files, the image has 256 MiB. */
const ADDED_MIB = 7;
const READ_IMAGE = "find / -xdev -type f -exec cat {} + > /dev/null";
const AFTER_READ_S = 45;
const MAX_PRIVATE_MIB = 100;
const MAX_PAUSE_MIB = 50;

/** Reads 2,000 sources once, as a build does, and then imports modules and runs their tests. */
const TEST_RUN = `find /usr/lib/python3.11 /usr/share/perl -type f -exec cat {} + > /dev/null
python3 -c 'import difflib, doctest, json; assert not any(doctest.testmod(m).failed for m in (difflib, json))'`;
const REPEAT = { everyS: 20, rounds: 6, minSpeed: 0.9 };
const WAKES = { guests: 4, afterS: 60, forS: 120, lateS: 30 };
const WAKE_KINDS = {
  "that have never worked": "true",
  "that have read their image's large files":
    "find /usr /task -type f -size +1023k -exec cat {} + > /dev/null",
};
/** An idle processor continues only at an interrupt. The line `intr` begins with their sum. */
const COUNT_INTERRUPTS = `python3 -S -c '
import time
def count(seconds):
    time.sleep(seconds)
    return int(open("/proc/stat").read().split("intr ")[1].split()[0])
before = count(${WAKES.afterS})
print(count(${WAKES.forS}) - before)' > /tmp/interrupts 2>&1 &`;

const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
const formatMib = (mib) => `${mib.toFixed(0)} MiB`;
const withGuests = (engines) => engines.filter(({ hasGuests }) => hasGuests);

/** @param values of the engines, in their order: this version, and perhaps the release and dockerd */
function compare(name, engines, values, format, verdict) {
  const [ours, ...others] = values.map(format);
  const references = others.map((text, at) => `${text} of ${engines[at + 1].name}`);
  return printRow({
    name,
    ours,
    reference: references.join(" and ") || undefined,
    ratio: others.length > 0 ? (values[0] / values[1]).toFixed(2) : "not compared",
    ...verdict,
  });
}

const atMostMib = ([ours], most) => ({ target: `at most ${most} MiB`, met: ours <= most });
const againstRelease = (/** @type {number[]} */ [ours, released], most, target) =>
  released === undefined ? { target: "none", met: true } : { target, met: ours <= released * most };

function comparePauses(name, engines, pauses) {
  const values = pauses.map(({ mib }) => mib);
  const verdict = atMostMib(values, MAX_PAUSE_MIB);
  const row = compare(`Written by a pause ${name}`, engines, values, formatMib, verdict);
  console.log(`  the pause takes ${pauses.map(({ ms }) => seconds(ms)).join(" against ")}`);
  return row;
}

async function* measureReaders(engines) {
  const [results, readTimes] = [[], []];
  // The next engine works while the containers of this engine wait.
  for (const engine of engines) {
    const containers = [];
    while (containers.length < CONTAINERS) containers.push(await engine.start());
    const read = async (container) => {
      const ms = await time(() => container.shell(READ_IMAGE));
      const measureMemory = () => ({ engine, container, mib: container.readMib() });
      results.push(sleep(AFTER_READ_S * 1_000).then(measureMemory));
      return ms;
    };
    readTimes.push(mean(await Promise.all(containers.map(read))));
  }
  const all = await Promise.all(results);
  const largest = engines.map(
    (engine) => all.filter((one) => one.engine === engine).sort((a, b) => b.mib - a.mib)[0],
  );
  const values = largest.map(({ mib }) => mib);
  const name = `${CONTAINERS} containers, ${AFTER_READ_S} s after each has read its image's 256 MiB: most private memory, without translated code`;
  yield compare(name, engines, values, formatMib, atMostMib(values, MAX_PRIVATE_MIB));
  console.log(`  the reading takes ${readTimes.map(seconds).join(" against ")}`);
  const pauses = [];
  for (const { engine, container } of largest)
    if (engine.hasGuests) pauses.push(await container.pause());
  yield comparePauses("of that container", engines, pauses);
}

/** dockerd has no such row, because its pause keeps the memory. */
const pauseAfter = (name, script) =>
  async function* (engines) {
    const pauses = [];
    for (const engine of withGuests(engines)) {
      const container = await engine.start();
      await container.shell(script);
      pauses.push(await container.pause());
    }
    yield comparePauses(name, engines, pauses);
  };

async function* measureRepeats(all) {
  const engines = withGuests(all);
  const containers = await Promise.all(engines.map((engine) => engine.start()));
  const began = performance.now();
  const times = await Promise.all(
    containers.map(async (container, at) => {
      const runs = [];
      for (let round = 0; round <= REPEAT.rounds; round++) {
        // Each engine has its own part of the period.
        const dueMs = began + (round + at / engines.length) * REPEAT.everyS * 1_000;
        await sleep(Math.max(0, dueMs - performance.now()));
        runs.push(await time(() => container.shell(TEST_RUN)));
      }
      return runs;
    }),
  );
  // A median would hide that every third run finds its files gone.
  const values = times.map((runs) => mean(runs.slice(1)));
  const name = `A test run that repeats every ${REPEAT.everyS} s: mean of the ${REPEAT.rounds} runs after the first`;
  const target = `${REPEAT.minSpeed} of the release's speed`;
  yield compare(
    name,
    engines,
    values,
    seconds,
    againstRelease(values, 1 / REPEAT.minSpeed, target),
  );
  for (const [at, runs] of times.entries())
    console.log(`  each run of ${engines[at].name}: ${runs.map(seconds).join(", ")}`);
}

async function* measureWakes(all) {
  const engines = withGuests(all);
  const start = async (engine, script) => {
    const container = await engine.start();
    await container.shell(script);
    return container;
  };
  const startSome = (script) => (engine) =>
    Promise.all(Array.from({ length: WAKES.guests }, () => start(engine, script)));
  /** @type {[string, any[][]][]} */
  const kinds = [];
  for (const [kind, script] of Object.entries(WAKE_KINDS))
    kinds.push([kind, await Promise.all(engines.map(startSome(script)))]);
  const containers = kinds.flatMap(([, groups]) => groups.flat());
  for (const { shell } of containers) await shell(COUNT_INTERRUPTS);
  // A request for the result would be counted.
  await sleep((WAKES.afterS + WAKES.forS + WAKES.lateS) * 1_000);
  const readCount = async ({ shell }) => Number(await shell("cat /tmp/interrupts"));
  for (const [kind, groups] of kinds) {
    const counts = await Promise.all(groups.map((group) => Promise.all(group.map(readCount))));
    if (!counts.flat().every((count) => count > 0)) throw new Error("a guest's count is missing");
    // The kernel's own timers make equal guests differ by more than a tenth.
    const [ours, released] = counts;
    const extremes = [Math.min(...ours), released && Math.max(...released)];
    const verdict = againstRelease(extremes, 1, "within or below the range of the release");
    const name = `${WAKES.guests} idle guests ${kind}: mean of their interrupts in ${WAKES.forS} s, from ${WAKES.afterS} s later`;
    yield compare(name, engines, counts.map(mean), (count) => count.toFixed(0), verdict);
    console.log(`  each guest: ${counts.map((group) => group.join(", ")).join(" against ")}`);
  }
}

const GROUPS = {
  read: measureReaders,
  "pause-read": pauseAfter("just after reading the image's 256 MiB", READ_IMAGE),
  "pause-write": pauseAfter(
    "after writing and syncing a file of 190 MiB, beside the file",
    "for n in $(seq 190); do echo /task/0; done | xargs cat > /root/file; sync",
  ),
  "pause-exit": pauseAfter(
    "just after a process of 477 MiB has ended",
    `python3 -c 'data = open("/task/0", "rb").read() * 477'`,
  ),
  repeat: measureRepeats,
  wakes: measureWakes,
};
export const WORKING_GROUPS = Object.keys(GROUPS);

/** Runs in namespaces of its own. */
export async function measure({ names, debian, release }) {
  const registry = await startCountingRegistry();
  const image = registry.add("python", [debian, await randomLayer(ADDED_MIB, 1)]);
  const flags = process.env.DAEMON_FLAGS?.match(/\S+/g) ?? [];
  /** @type {Promise<any>[]} */
  const starts = [startOurEngine(image, { name: "this version", flags })];
  if (release !== undefined) {
    starts.push(startOurEngine(image, { ...release, name: `release ${RELEASE}` }));
    if (names.includes("read")) starts.push(startDockerEngine(image));
  }
  const [engines, rows] = [await Promise.all(starts), []];
  try {
    for (const name of names) {
      for await (const row of GROUPS[name](engines)) rows.push(row);
      for (const engine of engines) await engine.clear();
    }
    return rows;
  } finally {
    for (const engine of engines) await engine.clear().finally(engine.stop);
  }
}

/** @param isAlone measures only this version */
export async function benchWorkingGuests(names, isAlone) {
  const debian = await plainDebianLayer();
  const release = isAlone ? undefined : await prepareRelease(RELEASE);
  return measureIsolated(import.meta.url, { names, debian, release });
}
