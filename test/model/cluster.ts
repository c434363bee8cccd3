/** Three real daemons on loopback, and what can happen to their hosts. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { STORAGE_THRESHOLDS } from "../../src/domain/index.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { guestDaemon, skipTrial } from "../support/guest-daemon.ts";
import { type SecretServer, openSecretServer } from "../support/secret-server.ts";
import { startReceiver, type Receiver } from "../support/webhook-receiver.ts";
import { Client, type Api } from "./client.ts";
import { awaitAgreement } from "./finding.ts";
import { LIFTED_QUOTA_BYTES, Limits, makeDisks } from "./limits.ts";
import { NODES, OPERATOR, PROJECTS } from "./model.ts";

const { warn, reject, deleteOnly } = STORAGE_THRESHOLDS;
const FLAGS = [
  ...["--p2p-listen", "/ip4/127.0.0.1/tcp/0"],
  ...["--storage-thresholds", [warn, reject, deleteOnly].join()],
];

interface ClusterView {
  readonly quorum: { available: boolean; changing: boolean; alive: string[] };
  readonly members: { liveness: string; connected: boolean; self: boolean }[];
}

export class Cluster {
  /** Of all guests in this process. */
  static architecture = HOST_ARCHITECTURE;
  readonly client = new Client();
  readonly daemons = new Map<string, TestDaemon>();
  /** Has the images and the latest backup. */
  readonly dir: string;
  readonly limits: Limits;
  readonly receiver: Receiver;
  readonly secretServer: SecretServer;
  /** Ids and digests of the base images of builds, which the nodes keep for later builds. */
  readonly buildBases: string[] = [];

  private constructor(
    dir: string,
    receiver: Receiver,
    secretServer: SecretServer,
    disks: Limits["disks"],
  ) {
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
    );
    await mkdir(cluster.imagesDir);
    const env = {
      TEMPLATECENTER_ARCHITECTURES: Cluster.architecture,
      TEMPLATECENTER_REGISTRY_CA_FILE: join(cluster.dir, "ca.pem"),
      TEMPLATECENTER_GUEST_NETWORK_ALLOW: `127.0.0.1:${cluster.secretServer.port}`,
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
    }
    return cluster;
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

  async loseDisk(node: string): Promise<void> {
    await this.powerOff(node);
    await rm(this.daemon(node).dataDir, { recursive: true });
    await skipTrial(this.daemon(node).dataDir);
  }

  async restart(node: string): Promise<void> {
    await this.daemon(node).start();
    await this.awaitMembers();
  }

  async remove(): Promise<void> {
    await Promise.all(NODES.map((node) => this.powerOff(node)));
    await this.client.close();
    this.receiver.close();
    await this.limits.remove();
    await rm(this.dir, { recursive: true, force: true });
  }
}
