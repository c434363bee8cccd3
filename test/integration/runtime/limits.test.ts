/** The confinement and the disk limits of real guests. `npm run test:kvm` tests their cgroups. */
import { constants, readFileSync, readdirSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { realClock } from "../../../src/system/clock.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { listDiskFiles } from "../../support/disks.ts";
import { fetchGuest, webGuest } from "../../support/guest.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();

/** The files below `dir` that the process has open, each with whether it may write. */
function openFiles(pid: number, dir: string): Record<string, boolean> {
  const entries = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    const path = readlinkSync(`/proc/${pid}/fd/${fd}`);
    const flags = /^flags:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8"))?.[1];
    const mayWrite = (Number.parseInt(flags!, 8) & (constants.O_WRONLY | constants.O_RDWR)) !== 0;
    return path.startsWith(dir) ? [[path.slice(dir.length + 1), mayWrite] as const] : [];
  });
  return Object.fromEntries(entries.sort(([, a], [, b]) => Number(a) - Number(b)));
}

test("a sandbox's QEMU has no privileges, and has its template's files open for reading", async () => {
  const { pid } = await on.restore("one");
  expect(readFileSync(`/proc/${pid}/status`, "utf8")).toMatch(/^CapEff:\s+0+$/m);
  expect(openFiles(pid!, on.dataDir)).toMatchObject({
    "templates/tpl/memory": false,
    ...Object.fromEntries(
      listDiskFiles(on.sandboxDir("one")).map(({ name }, at) => [
        `sandboxes/one/disk/${name}`,
        at === 0,
      ]),
    ),
  });
});

test("a limit slows a guest's writes, also after a pause and a snapshot", async () => {
  const limits = { disk_bytes_per_s: 2 * 1_048_576, disk_iops: 500 };
  const guest = webGuest({ limits });
  await on.restore("slow", on.template, guest);
  await on.driver.pause({ sandboxId: "slow" });
  const sandbox = await on.driver.resume({ sandboxId: "slow", guest });
  await on.take("slow", "between");
  const qmp = await Qmp.open(join(on.sandboxDir("slow"), "qmp.sock"), realClock);
  const drives = (await qmp.execute("query-block")) as { inserted: object }[];
  qmp.close();
  expect(drives).toHaveLength(4);
  for (const { inserted } of drives) {
    expect(inserted).toMatchObject({ bps: limits.disk_bytes_per_s, iops: 500, group: "sandbox" });
  }
  // A lower bound, which no slow machine can break. The last request of the 8 MiB is not delayed.
  const { host, port } = sandbox.ports["80"]!;
  await fetchGuest(sandbox, "/note");
  const began = performance.now();
  expect(await (await fetch(`http://${host}:${port}/cgi-bin/fill`)).text()).toBe("written");
  expect(performance.now() - began).toBeGreaterThan(1_500);
});
