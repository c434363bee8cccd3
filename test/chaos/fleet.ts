/** Five hosts, each with a real daemon, a disk, a clock and a network interface of its own. */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { PROBE_SIGNAL } from "../../scripts/lib/probe-signal.mjs";
import { buildExecutable } from "../support/build.ts";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { skipTrial } from "../support/guest-daemon.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { WrongClock } from "../support/wrong-clock.ts";

export const HOSTS = 5;
const DISK_BYTES = { exec: 600 * 1024 ** 2, qemu: 3 * 1024 ** 3 } as const;

const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args)).stdout;

/**
 * Writes a program that runs the daemon, and reports its memory after a full collection on
 * PROBE_SIGNAL: without the collection, garbage would hide a leak.
 * @returns its path
 */
export async function weighedExecutable(dir: string): Promise<string> {
  const path = join(dir, "weighed.mjs");
  const text = `import { writeFileSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
delete process.env.LD_PRELOAD;
process.on("${PROBE_SIGNAL}", () => {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc(); gc()");
  const path = ${JSON.stringify(dir)} + "/memory-" + process.pid;
  writeFileSync(path, JSON.stringify(process.memoryUsage()));
});
await import(${JSON.stringify(await buildExecutable())});
`;
  await writeFile(path, text);
  return path;
}

/** Reads the memory use of a daemon that runs `weighedExecutable(dir)`. */
export async function weigh(daemon: TestDaemon, dir: string): Promise<NodeJS.MemoryUsage> {
  const path = join(dir, `memory-${daemon.pid}`);
  await rm(path, { force: true });
  daemon.signal(PROBE_SIGNAL);
  return waitFor("the daemon's memory", async () => {
    const text = await readFile(path, "utf8").catch(() => "");
    return text.endsWith("}") && (JSON.parse(text) as NodeJS.MemoryUsage);
  });
}

/** Records each unexpected exit of a daemon. */
export class WatchedDaemon {
  readonly daemon: TestDaemon;
  readonly exits: string[] = [];
  #isWanted = true;

  constructor(daemon: TestDaemon) {
    this.daemon = daemon;
    this.#watch();
  }

  #watch(): void {
    this.#isWanted = true;
    void this.daemon.exited.then((how) => this.#isWanted && this.exits.push(String(how)));
  }

  async kill(): Promise<void> {
    this.#isWanted = false;
    await this.daemon.kill();
  }

  async start(): Promise<void> {
    await this.daemon.start();
    this.#watch();
  }
}

interface Hardware {
  readonly disk: SmallDisk;
  readonly clock: WrongClock;
}

export class Host extends WatchedDaemon {
  readonly index: number;
  readonly name: string;
  readonly disk: SmallDisk;
  readonly clock: WrongClock;
  /** The disk refuses writes, or is about to lose what guests have on it. */
  isDiskFailing = false;
  readonly #namespace: string;

  constructor(cluster: TestCluster, index: number, { disk, clock }: Hardware) {
    super(cluster.node(index));
    this.index = index;
    this.name = TestCluster.nodeId(index);
    this.disk = disk;
    this.clock = clock;
    this.#namespace = cluster.namespace(index);
  }

  /** Runs a program in the host's network, and returns its output. */
  run(...command: string[]): Promise<string> {
    return run("nsenter", `--net=/run/netns/${this.#namespace}`, ...command);
  }
}

export interface Fleet {
  readonly cluster: TestCluster;
  readonly hosts: readonly Host[];
  /** Folder for files that belong to no host. */
  readonly dir: string;
}

/** Starts the fleet. It needs the namespaces of scripts/chaos.mjs, and goes with them. */
export async function startFleet(driver: keyof typeof DISK_BYTES): Promise<Fleet> {
  const dir = await mkdtemp(join(tmpdir(), "tc-chaos-"));
  // Each of the many short processes would load these certificates.
  delete process.env["NODE_EXTRA_CA_CERTS"];
  const main = await weighedExecutable(dir);
  const hardware: Hardware[] = [];
  while (hardware.length < HOSTS) {
    hardware.push({
      disk: await SmallDisk.make(DISK_BYTES[driver]),
      clock: await WrongClock.make(),
    });
  }
  const flags = ["--driver", driver];
  if (driver === "exec") flags.push("--exec-driver", await referenceDriver(dir));
  else {
    process.env["TEST_SHARED_DIR"] = dir;
    for (const { disk } of hardware) {
      await mkdir(join(disk.path, "data"), { mode: 0o700 });
      await skipTrial(join(disk.path, "data"));
    }
  }
  flags.push("--artifact-grace", "5s", "--orphan-grace", "10s", "--storage-thresholds", "70,85,95");
  flags.push("--on-demand-repair-after", "5s");
  const cluster = await TestCluster.make(HOSTS, flags, (index) => {
    const { disk, clock } = hardware[index] as Hardware;
    // Reading the offset at every read of the clock would cost more than the daemon's work.
    const env = { ...clock.env, FAKETIME_NO_CACHE: "0", FAKETIME_CACHE_DURATION: "1" };
    return { main, env, dataDir: join(disk.path, "data") };
  });
  await cluster.until(0, "five voters", ({ quorum }) => {
    return quorum.voters.length === HOSTS && !quorum.changing;
  });
  // This process speaks as a member when it sends garbage.
  cluster.connectSelf(TestCluster.address(HOSTS));
  return { cluster, dir, hosts: hardware.map((own, index) => new Host(cluster, index, own)) };
}
