// Reports the figures by which operators compare sandbox products, for this host.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { release, tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { readMainThreadS } from "./processor-time.mjs";
import {
  convertImage,
  post,
  readPrivateMib,
  serveTransfers,
  startUntilOutput,
  time,
} from "./sandbox-measures.mjs";
import { median } from "./table.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

async function* measure(daemon, image, transfers, { runs, burst }) {
  const repeat = async (work, before = () => undefined) => {
    const times = [];
    for (let left = runs; left > 0; left--) {
      await before();
      await untilPoolIsIdle(daemon);
      times.push(await time(work));
    }
    return [median(times), "ms"];
  };
  const converted = await convertImage(daemon, image);
  const { template_id } = await makeDemoTemplate(daemon, image);
  const { accelerator } = JSON.parse(readFileSync(join(daemon.dataDir, "qemu-trial.json"), "utf8"));
  yield ["accelerator", accelerator === "kvm" ? "KVM" : "none (emulation)"];
  yield ["host kernel", release()];
  const start = () => startUntilOutput(daemon, { template_id });
  await start();
  yield ["start from a template, until output", ...(await repeat(start))];
  yield [
    "start from an image, until output",
    ...(await repeat(() => startUntilOutput(daemon, converted))),
  ];
  yield [
    "run --rm IMAGE true, whole process",
    ...(await repeat(() => daemon.cli("run", "--rm", "--entrypoint", "busybox", image, "true"))),
  ];
  await daemon.deleteSandboxes();

  await untilPoolIsIdle(daemon);
  const mainBeforeS = readMainThreadS(daemon.pid);
  const sandboxes = Array.from({ length: burst }, start);
  yield [
    `first burst of ${burst}, until the last output`,
    await time(() => Promise.all(sandboxes)),
    "ms",
  ];
  yield [
    "private memory of each, without translated code",
    median((await Promise.all(sandboxes)).map(readPrivateMib)),
    "MiB",
  ];
  await daemon.deleteSandboxes();
  await untilPoolIsIdle(daemon);
  // With the sandbox's command, its deletion, and the warm VM that replaces it.
  const serialMs = ((readMainThreadS(daemon.pid) - mainBeforeS) * 1_000) / burst;
  yield ["serial cost of each (daemon's main thread)", serialMs, "ms"];
  yield ["estimate from that: most starts, with any cores", 1_000 / serialMs, "a second"];

  const sandbox = await start();
  for (const direction of ["download", "upload"])
    yield [
      `${direction} in a guest`,
      (await transfers.measure(daemon, sandbox, direction)).mbPerS,
      "MB/s",
    ];
  const pause = () => post(daemon, sandbox, "pause");
  const resume = () => post(daemon, sandbox, "resume").then(() => run(daemon, sandbox, "echo"));
  yield ["resume, until output", ...(await repeat(resume, pause))];
  yield [
    "fork, until the copy's output",
    ...(await repeat(async () =>
      run(daemon, (await post(daemon, sandbox, "fork")).items[0].sandbox, "echo"),
    )),
  ];
  yield ["pause", ...(await repeat(pause, resume))];
}

/** Prints the figures, and returns them by name. The options are for very slow hosts. */
export async function measureHost({ runs = 7, burst = 20, transferMib = 200, flags = [] } = {}) {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const transfers = await serveTransfers(transferMib);
  const daemon = await startDaemon([
    "--driver",
    "qemu",
    "--log-level",
    "error",
    ...transfers.flags,
    ...flags,
  ]);
  try {
    console.log("Medians through the API, with an image of busybox. The first guests boot now.");
    const { reference } = await assembleDemoImage(work);
    const figures = {};
    for await (const [name, value, unit] of measure(daemon, reference, transfers, {
      runs,
      burst,
    })) {
      figures[name] = value;
      console.log(
        `${name.padEnd(50)}${unit === undefined ? value : `${value.toFixed(value < 10 ? 1 : 0)} ${unit}`}`,
      );
    }
    return figures;
  } finally {
    await daemon.deleteSandboxes().finally(daemon.stop);
    rmSync(work, { recursive: true, force: true });
  }
}
