// Compares a build from steps with the same build again, whose steps are cached by then.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { startDaemon } from "./daemon-process.mjs";
import { printRow } from "./table.mjs";

/** Does what installing packages does: it writes many small files and packs them. */
const INSTALL = `for n in $(busybox seq 40); do
  mkdir -p /srv/$n
  for f in $(busybox seq 100); do echo "module $n.$f" > /srv/$n/$f.js; done
  busybox tar -cz -f /srv/$n.tgz /srv/$n /bin/busybox
  busybox tar -xz -O -f /srv/$n.tgz | busybox sha256sum > /srv/$n.sum
  busybox rm /srv/$n.tgz
done`;

const sh = (command) => ({ type: "run", words: ["/bin/sh", "-c", command] });

export async function benchBuilds() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    const { reference: image } = await assembleDemoImage(join(work, "image"));
    const steps = [{ type: "workdir", path: "/srv" }, sh(INSTALL), sh("busybox du -s > size")];
    const request = {
      stages: [{ image, steps }],
      start: {},
      cpu: "1000m",
      memory: "256Mi",
      writable_layer_size: "256Mi",
    };
    const build = async () => {
      const began = performance.now();
      await daemon.finish(await daemon.call("POST", "/v1/templates/build", request));
      return (performance.now() - began) / 1_000;
    };
    const first = await build();
    const again = await build();
    return [
      printRow({
        name: "A build whose steps are known, against its first time",
        ours: `${again.toFixed(1)} s`,
        reference: `${first.toFixed(1)} s`,
        ratio: `${(first / again).toFixed(0)} times faster`,
        target: "10",
        met: again <= first / 10,
      }),
    ];
  } finally {
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
