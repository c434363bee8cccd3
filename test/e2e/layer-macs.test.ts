/** A real guest reads a sealed layer by the MACs that its daemon has stored. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readLayerVersion } from "../../src/runtime/disk/mac-file.ts";
import { findVms } from "../../src/runtime/qemu/process/vm-process.ts";
import { damageText, listDiskFiles } from "../support/disks.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

test("a resumed guest has a layer's MACs, and gets an error for damage after its first read", async () => {
  const { daemon } = await startWebDaemon();
  onTestFinished(() => daemon.remove());
  const shell = (script: string) => cli(daemon, "sandbox exec box -- sh -c", script);
  const read = () => shell("dd if=/marked of=/dev/null bs=1M iflag=direct 2>&1; true");
  await cli(daemon, "sandbox run web --id box");
  await shell("echo MARKER | dd of=/marked bs=8M conv=sync,fsync");
  await cli(daemon, "sandbox pause box");
  await cli(daemon, "sandbox resume box");
  const layer = listDiskFiles(join(daemon.dataDir, "sandboxes/box"))[1]!;
  const macs = join(daemon.dataDir, "layer-macs", (await readLayerVersion(layer.path)).name);
  const exists = () => expect.poll(() => existsSync(macs), { timeout: scaled(40_000) });
  await exists().toBe(true);

  const [vm] = await findVms([join(daemon.dataDir, "sandboxes")]).then((all) =>
    all.filter(({ dir }) => dir.endsWith("/box")),
  );
  expect(readFileSync(`/proc/${vm!.id.pid}/environ`, "utf8")).toContain(`_MACS=${dirname(macs)}\0`);
  const readFromDisk = () =>
    Number(/^read_bytes: (\d+)/m.exec(readFileSync(`/proc/${vm!.id.pid}/io`, "utf8"))?.[1]);
  const before = readFromDisk();
  expect(await read()).toContain("8+0 records out");
  expect(readFromDisk() - before, "the resume has kept the host's cache").toBeLessThan(
    2 * 1024 ** 2,
  );

  // A failing disk changes no write time.
  const time = execFileSync("stat", ["-c", "%y", layer.path], { encoding: "utf8" });
  await damageText([layer], "MARKER\n");
  execFileSync("touch", ["-d", time, layer.path]);
  expect(await read()).toContain("Input/output error");

  await cli(daemon, "sandbox rm box");
  await exists().toBe(false);
});
