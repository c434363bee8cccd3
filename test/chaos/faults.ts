/** The faults that a host can have. Each begins when it is called, and returns its remedy. */
import { open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { processesBelow, waitFor } from "../support/daemon.ts";
import { dataRanges } from "../support/sparse.ts";
import type { Dice } from "../support/dice.ts";
import type { Fleet, Host } from "./fleet.ts";
import { babble } from "./garbage.ts";
import type { Ledger } from "./ledger.ts";
import { TestCluster } from "../support/cluster.ts";

/** A daemon checks its artifacts a minute after its start. */
const SCRUB_MS = 60_000;

interface Scene {
  readonly host: Host;
  readonly fleet: Fleet;
  readonly ledger: Ledger;
  readonly dice: Dice;
  readonly say: (detail: string) => void;
}

/** Lists the snapshots that have a hard link to the file. */
async function snapshotsSharing({ daemon }: Host, path: string): Promise<string[]> {
  const folders = ["templates", "snapshots"].map((name) => join(daemon.dataDir, name));
  const { stdout } = await execa("find", [...folders, "-samefile", path], { reject: false });
  return stdout.match(/snap-[0-9a-f]+/g) ?? [];
}

type Fault = (scene: Scene) => Promise<() => unknown>;

export async function flipBit(path: string, bit: number): Promise<void> {
  const file = await open(path, "r+");
  const at = Math.floor(bit / 8);
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at);
  await file.write(Buffer.of(buffer.readUInt8() ^ (1 << (bit % 8))), 0, 1, at);
  await file.sync();
  await file.close();
}

const otherHosts = ({ fleet, host }: Scene) => fleet.hosts.filter((other) => other !== host);

/** Faults that the daemon's process survives. */
const SURVIVED = {
  async sigstop({ host }) {
    host.daemon.signal("SIGSTOP");
    return () => host.daemon.signal("SIGCONT");
  },
  /** Cuts some links only, so that members disagree about who is up. */
  async "cut-links"(scene) {
    const { host, dice, say } = scene;
    const far = dice.shuffled(otherHosts(scene)).slice(dice.pick([0, 0, 1, 2, 3]));
    say(`to ${far.map(({ name }) => name).join(", ")}`);
    const route = (verb: string) =>
      Promise.all(
        far.map(({ index }) =>
          host.run("ip", "route", verb, "blackhole", TestCluster.address(index)),
        ),
      );
    await route("add");
    return () => route("del");
  },
  async "slow-link"({ host, dice, say }) {
    const rate = dice.pick(["32kbit", "128kbit", "512kbit"]);
    say(rate);
    const queue = ["tbf", "rate", rate, "burst", "4kb", "latency", "2s"];
    await host.run("tc", "qdisc", "add", "dev", "eth0", "root", ...queue);
    return () => host.run("tc", "qdisc", "del", "dev", "eth0", "root");
  },
  async "full-disk"({ host }) {
    // The first call takes most of the space without writing it.
    await host.disk.fill(8 * 1024 ** 2);
    await host.disk.fill();
    return () => host.disk.free();
  },
  async "refusing-disk"({ host }) {
    host.isDiskFailing = true;
    host.disk.refuseWrites(true);
    return () => {
      host.disk.refuseWrites(false);
      host.isDiskFailing = false;
    };
  },
  async "clock-jump"({ host, dice, say }) {
    const offset = dice.pick(["+", "-"]) + dice.pick(["30", "10m", "2h", "20h"]);
    say(offset);
    await host.clock.jump(offset);
    return () => host.clock.jump("+0");
  },
} satisfies Record<string, Fault>;

/** Ends all processes of a host whose disk has failed, and starts its daemon again. */
async function reboot({ host, ledger }: Scene, whileDown?: () => Promise<void>): Promise<void> {
  await host.kill();
  await waitFor(`the disk of ${host.name} to be unused`, async () => {
    try {
      for (const pid of await processesBelow(host.disk.path)) process.kill(pid, "SIGKILL");
      host.disk.remount();
      return true;
    } catch {
      return false;
    }
  });
  await whileDown?.();
  ledger.rebooted(host.name);
  host.isDiskFailing = false;
  await host.start();
}

/** Faults that include a new start of the daemon. */
const FATAL = {
  async kill({ host }) {
    await host.kill();
    return () => host.start();
  },
  /** The daemon runs on a dead file system, until the host is rebooted. */
  async "dead-disk"(scene) {
    scene.host.isDiskFailing = true;
    scene.host.disk.fail();
    return () => reboot(scene);
  },
  /** Damages a copy that the daemon serves. The restart brings its hourly check forward. */
  async "flipped-chunk"(scene) {
    const { host, ledger, dice, say } = scene;
    const whole = async ({ daemon, name }: Host) =>
      (await daemon.names("artifacts/sha256")).filter(
        (hex) => !ledger.flipped.has(`${name} ${hex}`),
      );
    const elsewhere = (await Promise.all(otherHosts(scene).map(whole))).flat();
    const hex = dice.pick((await whole(host)).filter((one) => elsewhere.includes(one))) ?? "";
    const path = join(host.daemon.dataDir, "artifacts/sha256", hex, "rootfs.ext4");
    const range = dice.pick(await dataRanges(path).catch(() => []));
    if (range === undefined) return () => say("no artifact had a second copy");
    const bit = range[0] * 8 + dice.below((range[1] - range[0]) * 8);
    ledger.flipped.set(`${host.name} ${hex}`, Infinity);
    for (const id of await snapshotsSharing(host, path)) {
      ledger.sharing.push([`${host.name} ${id}`, `${host.name} ${hex}`]);
      say(`${id} has the same file`);
    }
    await flipBit(path, bit).then(
      () => say(`bit ${bit} of ${hex}`),
      () => say("the artifact has just been collected"),
    );
    return async () => {
      await host.kill();
      await host.start();
      ledger.flipped.set(`${host.name} ${hex}`, performance.now() + SCRUB_MS);
    };
  },
  async "flipped-catalog"({ host, dice, say }) {
    await host.kill();
    const dir = join(host.daemon.dataDir, "catalog");
    for (const name of await readdir(dir)) {
      const { size } = await stat(join(dir, name));
      if (size === 0 || (!name.endsWith(".log") && dice.below(2) === 0)) continue;
      const bit = dice.below(size * 8);
      await flipBit(join(dir, name), bit);
      say(`bit ${bit} of ${name}`);
    }
    return () => host.start();
  },
  async garbage(scene) {
    const { host, dice, ledger } = scene;
    await host.kill();
    const end = await babble(host, otherHosts(scene), dice, ledger.templates.living());
    return () => end().then(() => host.start());
  },
} satisfies Record<string, Fault>;

/** Only a durable sandbox survives this, so it needs real guests. */
const lostSandboxes: Fault = async (scene) => {
  const { host } = scene;
  host.isDiskFailing = true;
  await host.kill();
  const dir = join(host.daemon.dataDir, "sandboxes");
  return () => reboot(scene, () => rm(dir, { recursive: true }));
};

export const FAULTS = { ...SURVIVED, ...FATAL, "lost-sandboxes": lostSandboxes };
export type FaultName = keyof typeof FAULTS;
const allExcept = (...left: FaultName[]) =>
  (Object.keys(FAULTS) as FaultName[]).filter((name) => !left.includes(name));
export const FAULT_NAMES = allExcept("lost-sandboxes");
/**
 * A guest that has a flipped chunk in its image would rightly read wrong bytes. The model-based
 * test kills daemons beside real guests, with exact checks.
 */
export const GUEST_FAULT_NAMES = allExcept("flipped-chunk", "kill");
export const isFatal = (name: FaultName): boolean => !(name in SURVIVED);
