/** The hosts of the long run. Each has a small disk and a memory limit, and joins by the cluster's secret. */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { TestCluster } from "../../support/cluster.ts";
import { waitFor, type TestDaemon } from "../../support/daemon.ts";
import { skipTrial } from "../../support/guest-daemon.ts";
import { createMemoryCgroup } from "../../support/memory-cgroup.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { weighedExecutable } from "../fleet.ts";

export const HOST_COUNT = 3;
export const API_PORT = 7330;
/** The address of the run's own process, which has the registry and the load balancer. */
export const OWN_ADDRESS = TestCluster.address(200);
const DISK_BYTES = 2 * 1024 ** 3;
const MEMORY_MIB = 2_048;

/** An operator's settings for hosts that come and go, with minutes in place of hours. */
const SETTINGS = {
  driver: "qemu",
  "remove-absent-after": "2m",
  "artifact-grace": "2m",
  "orphan-grace": "2m",
  "on-demand-repair-after": "1m",
  "retention-keep-last": "2",
  "retention-grace": "1m",
  // These restore the defaults that other tests change.
  "sandbox-pool-size": "auto",
  "storage-thresholds": "70,85,95",
};

type Cgroup = ReturnType<typeof createMemoryCgroup>;

export interface LongHost {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  readonly daemon: TestDaemon;
  readonly disk: SmallDisk;
  readonly cgroup: Cgroup;
}

export const listProcesses = ({ dir }: Cgroup): number[] =>
  (readFileSync(join(dir, "cgroup.procs"), "utf8").match(/\d+/g) ?? []).map(Number);

const killProcesses = (cgroup: Cgroup) =>
  waitFor("the host's processes to end", () => {
    const pids = listProcesses(cgroup);
    for (const pid of pids) {
      try {
        process.kill(pid, "SIGKILL");
      } catch {
        // The process has just ended.
      }
    }
    return pids.length === 0;
  });

export class LongFleet {
  /** The hosts that are up and have been ready. */
  readonly hosts: LongHost[] = [];
  readonly #cluster: TestCluster;
  readonly #dir: string;
  readonly #main: string;
  readonly #cgroups = new Set<Cgroup>();
  #env: Record<string, string> = {};

  private constructor(cluster: TestCluster, dir: string, main: string) {
    this.#cluster = cluster;
    this.#dir = dir;
    this.#main = main;
  }

  /** Creates the network, without hosts. It needs the namespaces of scripts/chaos.mjs. */
  static async create(dir: string): Promise<LongFleet> {
    const flags = Object.entries(SETTINGS).flatMap(([key, value]) => [`--${key}`, value]);
    flags.push("--accept-sandbox-loss", "--allow-plain-http");
    for (const name of ["cluster-secret", "api-token"]) {
      await writeFile(join(dir, name), randomBytes(32).toString("hex"), { mode: 0o600 });
      flags.push(`--${name}-file`, join(dir, name));
    }
    const cluster = TestCluster.empty((index) => [
      ...flags,
      "--listen",
      `${TestCluster.address(index)}:${API_PORT}`,
    ]);
    cluster.connectSelf(OWN_ADDRESS);
    return new LongFleet(cluster, dir, await weighedExecutable(dir));
  }

  /** All daemons so far, also those of lost hosts, by their index. */
  get daemons(): readonly TestDaemon[] {
    return this.#cluster.nodes;
  }

  /** Starts the first hosts, which form the cluster. */
  async start(registry: string): Promise<void> {
    this.#env = { TEMPLATECENTER_INSECURE_REGISTRIES: registry };
    const indexes = Array.from({ length: HOST_COUNT }, (_, index) => index);
    const peers = indexes.map((index) => TestCluster.address(index)).join();
    const flags = ["--peers", peers, "--bootstrap-expect", String(HOST_COUNT)];
    await Promise.all(indexes.map(() => this.#boot(flags)));
    this.hosts.sort((a, b) => a.index - b.index);
  }

  /** Starts an empty host at a new address. @param name by default a new name */
  add(name?: string): Promise<LongHost> {
    const peers = this.hosts.map(({ address }) => address).join();
    return this.#boot(["--peers", peers], name);
  }

  async #boot(flags: readonly string[], name?: string): Promise<LongHost> {
    const cgroup = createMemoryCgroup(MEMORY_MIB);
    this.#cgroups.add(cgroup);
    const disk = await SmallDisk.make(DISK_BYTES);
    const dataDir = join(disk.path, "data");
    await mkdir(dataDir, { mode: 0o700 });
    process.env["TEST_SHARED_DIR"] = this.#dir;
    await skipTrial(dataDir);
    const index = await this.#cluster.addStandalone(
      name === undefined ? flags : [...flags, "--node-id", name],
      { main: this.#main, dataDir, cgroup: cgroup.dir, hasOwnSession: true, env: this.#env },
    );
    const host = {
      index,
      name: name ?? TestCluster.nodeId(index),
      address: TestCluster.address(index),
      daemon: this.#cluster.node(index),
      disk,
      cgroup,
    };
    this.hosts.push(host);
    return host;
  }

  /** Makes a host vanish. Its link goes first, so that no connection is closed. Its disk stays readable. */
  async lose(host: LongHost): Promise<void> {
    this.hosts.splice(this.hosts.indexOf(host), 1);
    this.#cluster.link(host.index, "down");
    await this.#removeCgroup(host.cgroup);
  }

  /** Removes the cgroups, which would outlast the run's namespaces. */
  async close(): Promise<void> {
    await Promise.all([...this.#cgroups].map((cgroup) => this.#removeCgroup(cgroup)));
  }

  async #removeCgroup(cgroup: Cgroup): Promise<void> {
    this.#cgroups.delete(cgroup);
    await killProcesses(cgroup);
    await cgroup.remove();
  }
}
