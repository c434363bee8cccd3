// Compares the ways to start a sandbox, and a guest's network, with release 799d1cc9. The two
// daemons take turns, so that a change of the host's speed affects both.
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { prepareRelease } from "./release.mjs";
import {
  convertImage,
  post,
  readPrivateMib,
  serveTransfers,
  startUntilOutput,
  time,
} from "./sandbox-measures.mjs";
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

const RELEASE = "799d1cc9";
const QUIET = ["--log-level", "error"];
const toRun = (target) => ["run", "--rm", "--entrypoint", "busybox", target, "true"];

async function withImages(count, work) {
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const images = [];
    for (let index = 0; index < count; index++)
      images.push(
        (await assembleDemoImage(join(dir, `${index}`), { text: `image ${index}` })).reference,
      );
    return await work(images, dir);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** @returns the results of each side */
async function alternate(sides, runs, measure) {
  const results = sides.map(() => []);
  for (let index = 0; index < runs; index++)
    for (const [at, side] of sides.entries()) {
      await Promise.all(sides.map(({ daemon }) => untilPoolIsIdle(daemon)));
      results[at].push(await measure(side, index));
    }
  return results;
}

function printRatio(
  name,
  most,
  results,
  { pick = (ms) => ms, against = `release ${RELEASE}` } = {},
) {
  const [ours, theirs] = results.map((all) => median(all.flatMap(pick)));
  return printRow({
    name,
    ours: `${Math.round(ours)} ms`,
    reference: `${Math.round(theirs)} ms of ${against}`,
    ratio: (ours / theirs).toFixed(2),
    target: `at most ${most.toFixed(2)}`,
    met: ours / theirs <= most,
  });
}

async function compareDocker(daemon, image, dir) {
  const socket = join(dir, "docker.sock");
  const { stdout, stderr } = await daemon.cli("docker-api", "--socket", socket, "--detach");
  const docker = (...words) => execa("docker", ["-H", `unix://${socket}`, ...words]);
  try {
    await execa("skopeo", ["copy", image, `docker-archive:${join(dir, "image.tar")}:bench:latest`]);
    await docker("load", "-i", join(dir, "image.tar"));
    const sides = [
      { daemon, start: () => docker(...toRun("bench")) },
      { daemon, start: () => daemon.cli(...toRun(image)) },
    ];
    return printRatio(
      "docker run --rm IMAGE true",
      1.3,
      await alternate(sides, 5, ({ start }) => time(start)),
      { against: "our own run" },
    );
  } finally {
    process.kill(Number(/kill (\d+)/.exec(stdout + stderr)[1]));
  }
}

async function* compare(sides, images, transfers, dir) {
  yield printRatio(
    "run --rm IMAGE true, whole process, each time another converted image",
    1 / 3,
    await alternate(sides, 7, ({ daemon }, index) =>
      time(() => daemon.cli(...toRun(images[index]))),
    ),
  );
  // From the fifth start on, the template would be in demand.
  const runs = await alternate(sides, 4, ({ daemon, templateId }) =>
    time(() => daemon.cli(...toRun(templateId))),
  );
  yield printRatio(
    "The same for a template, from its second start on",
    1 / 2,
    runs.map((all) => all.slice(1)),
  );
  yield await compareDocker(sides[0].daemon, images[0], dir);
  yield printRatio(
    `${images.length} different converted images at once, until the last output`,
    1 / 2,
    await alternate(sides, 1, ({ daemon, requests }) =>
      time(() => Promise.all(requests.map((request) => startUntilOutput(daemon, request)))).finally(
        daemon.deleteSandboxes,
      ),
    ),
  );
  const sdk = await alternate(sides, 1, ({ daemon, templateId }) =>
    runTypeScript("e2b.ts", [daemon.url, templateId, 15, 20]),
  );
  yield printRatio("A first burst of 20 by E2B's SDK", 1 / 2, sdk, {
    pick: (one) => one.togetherMs,
  });
  yield printRatio("connect to a paused sandbox, until output", 1 / 2, sdk, {
    pick: (one) => one.resumed,
  });
  for (const side of sides) side.sandbox = await startUntilOutput(side.daemon, side.requests[0]);
  for (const direction of ["download", "upload"]) {
    const results = await alternate(sides, 1, ({ daemon, sandbox }) =>
      transfers.measure(daemon, sandbox, direction),
    );
    yield printRatio(`A guest's ${direction} of 200 MiB`, 1 / 4, results, {
      pick: (one) => one.ms,
    });
    yield printRatio("The host's processor time for that", 1 / 4, results, {
      pick: (one) => one.cpuMs,
    });
  }
  yield printRatio(
    "start of a stopped sandbox, until a command's output",
    1 / 5,
    await alternate(sides, 3, async ({ daemon, sandbox }) => {
      await post(daemon, sandbox, "stop", { grace_s: 0 });
      return time(() =>
        post(daemon, sandbox, "start", { idle: true }).then(() => run(daemon, sandbox, "echo")),
      );
    }),
  );
}

export const benchRun = () =>
  withImages(30, async (images, dir) => {
    const [release, transfers] = [await prepareRelease(RELEASE), await serveTransfers(200)];
    const [sides, rows] = [[], []];
    try {
      for (const start of [startDaemon, release.start])
        sides.push({
          daemon: await start([...QUIET, ...transfers.flags]),
          requests: [],
        });
      await Promise.all(
        sides.map(async (side) => {
          for (const image of images) side.requests.push(await convertImage(side.daemon, image));
          side.templateId = (await makeDemoTemplate(side.daemon, images[0])).template_id;
        }),
      );
      for await (const row of compare(sides, images, transfers, dir)) rows.push(row);
      return rows;
    } finally {
      for (const { daemon } of sides) await daemon.deleteSandboxes().finally(daemon.stop);
    }
  });

/** The first `run` on new nodes, and the memory of many different images. */
export const benchFirstRun = () =>
  withImages(100, async (images) => {
    const { daemons, stop } = await startCluster(2, ["--driver", "qemu"]);
    const [daemon] = daemons;
    try {
      await sleep(60_000);
      const rows = [];
      for (const [at, node] of daemons.entries()) {
        const bases = join(node.dataDir, "sandboxes/.bases");
        const before = statSync(bases).mtimeMs;
        const ms = await time(() => node.cli(...toRun(images[at])));
        const met = statSync(bases).mtimeMs === before;
        const name = `First run IMAGE, with its conversion, a minute after the node has ${at === 0 ? "started" : "joined"}`;
        rows.push(
          printRow({
            name,
            ours: `${Math.round(ms)} ms`,
            ratio: met ? "no boot" : "a boot",
            target: "no boot",
            met,
          }),
        );
      }
      const sandboxes = [];
      for (const image of images)
        sandboxes.push(await startUntilOutput(daemon, await convertImage(daemon, image)));
      console.log(
        `Private memory of each of ${images.length} idle sandboxes of different images, without translated code`,
      );
      console.log(`  ${median(sandboxes.map(readPrivateMib)).toFixed(1)} MiB`);
      return rows;
    } finally {
      await Promise.all(daemons.map((one) => one.deleteSandboxes())).finally(stop);
    }
  });
