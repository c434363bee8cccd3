// Measures the start of the daemon against that of release b0686d1.
import { buildReleased } from "../lib/released.mjs";
import { startDaemon } from "./daemon-process.mjs";
import { median, printRow } from "./table.mjs";

const ROUNDS = 7;

async function readyMs(main) {
  const daemon = await startDaemon(["--driver", "rootfs"], undefined, [], main);
  await daemon.stop();
  return daemon.readyMs;
}

export async function benchStart() {
  const released = await buildReleased("b0686d1");
  const times = { ours: [], released: [] };
  for (let round = 0; round < ROUNDS; round++) {
    times.ours.push(await readyMs());
    times.released.push(await readyMs(released));
  }
  const ratio = median(times.ours) / median(times.released);
  return [
    printRow({
      name: "Daemon ready with an empty catalog, from exec to /readyz, median",
      ours: `${median(times.ours).toFixed(0)} ms`,
      reference: `${median(times.released).toFixed(0)} ms of release b0686d1`,
      ratio: ratio.toFixed(2),
      target: "at most 0.5",
      met: ratio <= 0.5,
    }),
  ];
}
