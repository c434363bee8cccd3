/** Three real daemons on loopback, and what can happen to their hosts. */
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { markNewDataFolder } from "../../src/daemon/host/guest-network.ts";
import { STORAGE_THRESHOLDS } from "../../src/domain/index.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { guestDaemon, skipTrial } from "../support/guest-daemon.ts";
import { BOOT_ID, bootHost } from "../support/host.ts";
import { type SecretServer, openSecretServer } from "../support/secret-server.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { startReceiver, type Receiver } from "../support/webhook-receiver.ts";
import { Client, type Api } from "./client.ts";
import { ConnectionServer } from "./continuity.ts";
import { awaitAgreement } from "./finding.ts";
import { LIFTED_QUOTA_BYTES, Limits, makeDisks } from "./limits.ts";
import { NODES, OPERATOR, PROJECTS, remove } from "./model.ts";

const { warn, reject, deleteOnly } = STORAGE_THRESHOLDS;
const FLAGS = [
  ...["--p2p-listen", "/ip4/127.0.0.1/tcp/0"],
  ...["--storage-thresholds", [warn, reject, deleteOnly].join()],
];

const SIDE_DISK_BYTES = 1024 ** 3;

interface ClusterView {
  readonly quorum: { available: boolean; changing: boolean; alive: string[] };
  readonly members: { liveness: string; connected: boolean; self: boolean }[];
}

export class Cluster {
  /** Of all guests in this process. */
  static architecture = HOST_ARCHITECTURE;
  readonly client = new Client();
  readonly connectionServer = new ConnectionServer();
  readonly daemons = new Map<string, TestDaemon>();
  /** Has the images and the latest backup. */
  readonly dir: string;
  readonly limits: Limits;
  readonly receiver: Receiver;
  readonly secretServer: SecretServer;
  /** Ids and digests of the base images of builds, which the nodes keep for later builds. */
  readonly buildBases: string[] = [];
  /** The disk of the machine on which the operator runs commands. */
  readonly operatorDisk: SmallDisk;
  /** On a shared disk, each flush of the catalog would also save what a node has not flushed. */
  readonly #catalogDisks = new Map<string, SmallDisk>();

  private constructor(
    dir: string,
    receiver: Receiver,
    secretServer: SecretServer,
    disks: Limits["disks"],
    operatorDisk: SmallDisk,
  ) {
    this.operatorDisk = operatorDisk;
    this.limits = new Limits(disks, (node) => this.api(node));
    this.secretServer = secretServer;
    this.dir = dir;
    this.receiver = receiver;
  }

  static async create(): Promise<Cluster> {
    const cluster = new Cluster(
      await mkdtemp(join(tmpdir(), "tc-model-")),
      await startReceiver(),
      await openSecretServer(),
      await makeDisks(),
      await SmallDisk.makeForPowerCuts(SIDE_DISK_BYTES),
    );
    await mkdir(cluster.imagesDir);
    await cluster.connectionServer.start();
    const env = {
      TEMPLATECENTER_ARCHITECTURES: Cluster.architecture,
      TEMPLATECENTER_REGISTRY_CA_FILE: join(cluster.dir, "ca.pem"),
      TEMPLATECENTER_GUEST_NETWORK_ALLOW: `127.0.0.1:${cluster.secretServer.port},${cluster.connectionServer.address}`,
    };
    await writeFile(
      env.TEMPLATECENTER_REGISTRY_CA_FILE,
      cluster.secretServer.authority.certificate,
    );
    for (const node of NODES) {
      const dataDir = join(cluster.limits.disks.get(node)!.path, node);
      // Warm pools on all nodes would take much of the processors.
      const pool = node === NODES[0] ? ["--sandbox-pool-size", "auto"] : [];
      // The other nodes have the host's default, which is one worker on up to 15 cores.
      const workers = node === NODES[0] && { TEMPLATECENTER_VM_WORKERS: "3" };
      cluster.daemons.set(
        node,
        await guestDaemon([...FLAGS, ...pool, "--node-id", node], {
          dataDir,
          env: { ...env, ...workers },
        }),
      );
      if (node !== NODES[0]) await cluster.#addCatalogDisk(node);
      cluster.limits.disks.get(node)!.sync();
    }
    return cluster;
  }

  async #addCatalogDisk(node: string): Promise<void> {
    const disk = await SmallDisk.makeForPowerCuts(SIDE_DISK_BYTES);
    this.#catalogDisks.set(node, disk);
    const { dataDir } = this.daemon(node);
    // The daemon would take a folder that has a catalog for that of an earlier release.
    await markNewDataFolder(dataDir);
    await mkdir(join(disk.path, "catalog"));
    disk.sync();
    await symlink(join(disk.path, "catalog"), join(dataDir, "catalog"));
  }

  get imagesDir(): string {
    return join(this.dir, "images");
  }

  daemon(node: string): TestDaemon {
    const daemon = this.daemons.get(node);
    if (daemon === undefined) throw new Error(`there is no node ${node}`);
    return daemon;
  }

  api(node: string, caller: string = OPERATOR): Api {
    return this.client.connect(this.daemon(node), caller);
  }

  /** Starts the three empty nodes, and joins them. */
  async form(): Promise<void> {
    await Promise.all(NODES.map((node) => this.daemon(node).start()));
    for (const node of NODES.slice(1)) await this.join(node, NODES[0]);
    await this.awaitMembers();
  }

  async addProjects(): Promise<void> {
    for (const name of PROJECTS) {
      const allowed = { image_paths: [this.imagesDir], private_addresses: ["127.0.0.1"] };
      const body = { name, max_disk_bytes: LIFTED_QUOTA_BYTES, ...allowed };
      await this.api(NODES[0]).send("POST /v1/projects", { body });
      await this.issueToken(name, NODES[0]);
    }
  }

  async issueToken(project: string, node: string): Promise<void> {
    const body = { project, role: "write" };
    const { token_id, token } = await this.api(node).send("POST /v1/tokens", { body });
    this.client.tokens.set(project, { id: String(token_id), secret: String(token) });
  }

  async join(node: string, member: string, options = {}): Promise<void> {
    const { token } = await this.api(member).send("POST /v1/cluster/join-tokens", { body: {} });
    await this.api(node).send("POST /v1/cluster/join", { body: { token, ...options } });
  }

  /** Waits until exactly these nodes are up, in the view of each of them. */
  awaitMembers(nodes: readonly string[] = NODES): Promise<void> {
    const compare = async (node: string): Promise<string[]> => {
      const { quorum, members } = await this.api(node).get<ClusterView>("/v1/cluster");
      const up = members.filter((one) => one.liveness === "alive" && (one.connected || one.self));
      const healthy = (await this.api(node).list("/v1/nodes")).filter(
        (one) => one["healthy"] && !one["drained"],
      );
      const isComplete = [up, healthy, quorum.alive].every(({ length }) => length === nodes.length);
      if (isComplete && quorum.available && !quorum.changing) return [];
      return [`${node} sees ${JSON.stringify({ quorum, members })}`];
    };
    return awaitAgreement("members", async () => (await Promise.all(nodes.map(compare))).flat());
  }

  /** Kills the daemon and its guests. */
  powerOff(node: string): Promise<void> {
    return this.daemon(node).killAll();
  }

  /** The hosts lose their processes and whatever they have not flushed, and boot. */
  async cutPower(nodes: readonly string[]): Promise<void> {
    await Promise.all(nodes.map((node) => this.powerOff(node)));
    const disks = nodes.map((node) => this.limits.disks.get(node)!);
    const fillers = disks.map(({ fillerBytes }) => fillerBytes);
    const all = [...disks, ...nodes.flatMap((node) => this.#catalogDisks.get(node) ?? [])];
    for (const disk of all) disk.fail();
    for (const disk of all) disk.mountCopy();
    for (const [index, disk] of disks.entries()) disk.resizeFiller(fillers[index]!);
    const boot = async (node: string) => {
      await skipTrial(this.daemon(node).dataDir);
      await bootHost(this.daemon(node), this.dir, "/healthz");
      this.#releaseOtherDisks(node);
    };
    await Promise.all(nodes.map(boot));
    if (nodes.length === NODES.length) await this.#reconnect();
    await this.awaitMembers();
  }

  /**
   * A daemon with a new boot id has a mount namespace of its own. A disk that stays mounted there
   * would have to be copied at each power cut.
   */
  #releaseOtherDisks(node: string): void {
    const { pid, mounts } = this.daemon(node);
    if (!(BOOT_ID in mounts)) return;
    const others = [...this.limits.disks, ...this.#catalogDisks].filter(
      ([owner]) => owner !== node,
    );
    const paths = [this.operatorDisk.path, ...others.map(([, { path }]) => path)];
    execFileSync("nsenter", [`--target=${pid}`, "--mount", "umount", "--lazy", ...paths]);
  }

  /** Each start takes a new port, so nodes that have all restarted do not find each other. */
  async #reconnect(): Promise<void> {
    const { addresses } = await this.api(NODES[0]).get<{ addresses: string[] }>("/v1/cluster");
    for (const node of NODES.slice(1))
      await this.api(node).send("POST /v1/cluster/connect", { body: { address: addresses[0] } });
  }

  async loseDisk(node: string): Promise<void> {
    await this.powerOff(node);
    const { dataDir, mounts } = this.daemon(node);
    await rm(dataDir, { recursive: true });
    // The trial's result is for the real boot id.
    remove(mounts, BOOT_ID);
    await skipTrial(dataDir);
    await this.#catalogDisks.get(node)?.remove();
    if (this.#catalogDisks.has(node)) await this.#addCatalogDisk(node);
    this.limits.disks.get(node)!.sync();
  }

  async restart(node: string): Promise<void> {
    await this.daemon(node).start();
    this.#releaseOtherDisks(node);
    await this.awaitMembers();
  }

  async remove(): Promise<void> {
    await Promise.all(NODES.map((node) => this.powerOff(node)));
    await this.client.close();
    this.receiver.close();
    this.connectionServer.stop();
    await this.limits.remove();
    for (const disk of [this.operatorDisk, ...this.#catalogDisks.values()]) await disk.remove();
    await rm(this.dir, { recursive: true, force: true });
  }
}
