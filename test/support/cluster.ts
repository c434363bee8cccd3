/**
 * A cluster of real daemons, each in its own network namespace on one bridge, so that the link
 * between any two can be cut. Needs root, as the loop-mount tests do.
 */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { TestDaemon, waitFor, type Row, type Surroundings } from "./daemon.ts";

const ip = (...args: string[]): void => void execFileSync("ip", args, { stdio: "pipe" });
const quietly = (...args: string[]): void => {
  try {
    ip(...args);
  } catch {
    // It is already gone or never existed.
  }
};

export interface Member extends Row {
  readonly node_id: string;
  readonly liveness: string;
  readonly in_sync: boolean | null;
  readonly warm: boolean;
  readonly coverage_pct: number;
  readonly voter: boolean;
}

export interface Warning extends Row {
  readonly code: string;
  readonly node_id: string;
  readonly detail: string;
}

export interface ClusterState extends Row {
  readonly clustered: boolean;
  readonly state_hash: string;
  readonly members: readonly Member[];
  readonly warnings: readonly Warning[];
  readonly messages: Readonly<Record<string, number>>;
  readonly quorum: {
    readonly available: boolean;
    readonly changing: boolean;
    readonly voters: string[];
    readonly note: string;
  };
}

/** Index of a cloned host; decides its address. */
const CLONE = 99;

export class TestCluster {
  readonly nodes: TestDaemon[] = [];
  readonly #id = randomBytes(3).toString("hex");
  /** Number of indexes given out, including those of nodes still being created. */
  #nextIndex = 0;
  readonly #flags: (index: number) => readonly string[];

  private constructor(flags: (index: number) => readonly string[]) {
    this.#flags = flags;
  }

  /** Creates the bridge, without hosts. */
  static empty(flags: readonly string[] | ((index: number) => readonly string[])): TestCluster {
    const cluster = new TestCluster(typeof flags === "function" ? flags : () => flags);
    ip("netns", "add", cluster.#bridgeSpace);
    ip("-n", cluster.#bridgeSpace, "link", "add", "br0", "type", "bridge");
    ip("-n", cluster.#bridgeSpace, "link", "set", "br0", "up");
    return cluster;
  }

  /**
   * Starts `count` daemons as one cluster and waits until they are in sync. `flags` apply to all,
   * or to each by its index. The nodes start and join in parallel, because that is where most of
   * the time goes.
   */
  static async make(
    count: number,
    flags: readonly string[] | ((index: number) => readonly string[]) = [],
    around: (index: number) => Surroundings = () => ({}),
  ): Promise<TestCluster> {
    const cluster = TestCluster.empty(flags);
    try {
      for (let index = 0; index < count; index++) await cluster.#startNode([], around(index));
      await Promise.all(cluster.nodes.map((node) => node.start()));
      if (count > 1) await cluster.#joinFirst();
      await cluster.inSync();
    } catch (error) {
      await cluster.remove();
      throw error;
    }
    return cluster;
  }

  get #bridgeSpace(): string {
    return `tc-${this.#id}-br`;
  }

  #space(index: number): string {
    return `tc-${this.#id}-${index}`;
  }

  /** Names the network namespace of a node or of the bridge, for `ip netns`. */
  namespace(of: number | "bridge"): string {
    return of === "bridge" ? this.#bridgeSpace : this.#space(of);
  }

  static address(index: number): string {
    return `10.77.0.${index + 1}`;
  }

  static nodeId(index: number): string {
    return `node-${index}`;
  }

  node(index: number): TestDaemon {
    const node = this.nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  /** Starts one more daemon in its own namespace without joining it; calls may run in parallel. */
  async addStandalone(flags: readonly string[] = [], around: Surroundings = {}): Promise<number> {
    const index = await this.#startNode(flags, around);
    await this.node(index).start();
    return index;
  }

  /** Adds a host whose daemon does not run yet. */
  addStopped(): Promise<number> {
    return this.#startNode([], {});
  }

  async #startNode(flags: readonly string[], around: Surroundings): Promise<number> {
    const index = this.#nextIndex++;
    this.nodes[index] = await this.#make(index, TestCluster.nodeId(index), flags, around);
    return index;
  }

  /**
   * Creates another host on a member's data folder, with the same node name. It sees the folder at
   * the same path unless `seenAt` says otherwise. The daemon is not started.
   */
  clone(index: number, folder: string, seenAt = this.node(index).dataDir): Promise<TestDaemon> {
    const around = { dataDir: folder, seenAt };
    return this.#make(CLONE, TestCluster.nodeId(index), [], around);
  }

  async #make(
    index: number,
    nodeId: string,
    flags: readonly string[],
    around: Surroundings,
  ): Promise<TestDaemon> {
    const space = this.#space(index);
    ip("netns", "add", space);
    ip("-n", space, "link", "set", "lo", "up");
    const peer = ["peer", "name", `b${index}`, "netns", this.#bridgeSpace];
    ip("link", "add", "eth0", "netns", space, "type", "veth", ...peer);
    ip("-n", this.#bridgeSpace, "link", "set", `b${index}`, "master", "br0", "up");
    ip("-n", space, "address", "add", `${TestCluster.address(index)}/24`, "dev", "eth0");
    ip("-n", space, "link", "set", "eth0", "up");
    const own = ["--node-id", nodeId];
    own.push("--p2p-listen", `/ip4/${TestCluster.address(index)}/tcp/7331`);
    const all = [...own, ...this.#flags(index), ...flags];
    return TestDaemon.make("rootfs", all, { ...around, namespace: space });
  }

  /** Adds one more member; the first node creates the cluster. */
  async add(around: Surroundings = {}): Promise<number> {
    const index = await this.addStandalone([], around);
    if (index > 0) await this.join(index);
    return index;
  }

  async token(from = 0, request: Row = {}): Promise<string> {
    const { status, body } = await this.node(from).request(
      "POST",
      "/v1/cluster/join-tokens",
      request,
    );
    if (status !== 201) throw new Error(`no token: ${status} ${JSON.stringify(body)}`);
    return String(body["token"]);
  }

  /** Joins all other nodes to the first one, which creates the cluster. */
  async #joinFirst(): Promise<void> {
    const others = this.nodes.map((_, index) => index).slice(1);
    const token = await this.token(0, { uses: others.length });
    await Promise.all(others.map((index) => this.#joinWith(token, index)));
  }

  async join(index: number, from = 0): Promise<void> {
    await this.#joinWith(await this.token(from), index);
  }

  async #joinWith(token: string, index: number): Promise<void> {
    const { status, body } = await this.node(index).request("POST", "/v1/cluster/join", { token });
    if (status >= 300) throw new Error(`node ${index} did not join: ${JSON.stringify(body)}`);
    await this.until(index, `node ${index} to be a member`, (state) => state.clustered);
  }

  async state(index: number): Promise<ClusterState> {
    return (await this.node(index).get("/v1/cluster")) as ClusterState;
  }

  until(
    index: number,
    what: string,
    predicate: (state: ClusterState) => boolean,
    timeoutMs = 120_000,
  ): Promise<ClusterState> {
    return waitFor(
      what,
      async () => {
        const state = await this.state(index).catch(() => undefined);
        return state !== undefined && predicate(state) ? state : undefined;
      },
      timeoutMs,
    );
  }

  /** Waits until the nodes hold the same state and each sees all of them alive. */
  async inSync(indexes = this.nodes.map((_, index) => index), timeoutMs = 120_000): Promise<void> {
    const names = indexes.map((index) => TestCluster.nodeId(index));
    await waitFor(
      "the nodes to agree",
      async () => {
        const states = await Promise.all(indexes.map((index) => this.state(index)));
        const hashes = new Set(states.map(({ state_hash }) => state_hash));
        const isSeen = (state: ClusterState) =>
          names.every((name) =>
            state.members.some((m) => m.node_id === name && m.liveness === "alive"),
          );
        return hashes.size === 1 && (indexes.length === 1 || states.every(isSeen));
      },
      timeoutMs,
    );
  }

  /** Drops every packet between the two groups. */
  cut(left: readonly number[], right: readonly number[]): void {
    this.#routes("add", left, right);
  }

  heal(left: readonly number[], right: readonly number[]): void {
    this.#routes("del", left, right);
  }

  #routes(verb: "add" | "del", left: readonly number[], right: readonly number[]): void {
    for (const a of left) {
      for (const b of right) {
        for (const [from, to] of [
          [a, b],
          [b, a],
        ] as const) {
          const route = `${TestCluster.address(to)}/32`;
          ip("-n", this.#space(from), "route", verb, "blackhole", route);
        }
      }
    }
  }

  /** Connects this process to the bridge. It must have a network namespace of its own. */
  connectSelf(address: string): void {
    ip("link", "add", "own", "type", "veth", "peer", "name", "own", "netns", this.#bridgeSpace);
    ip("-n", this.#bridgeSpace, "link", "set", "own", "master", "br0", "up");
    ip("address", "add", `${address}/24`, "dev", "own");
    for (const link of ["own", "lo"]) ip("link", "set", link, "up");
  }

  /** Takes a node's network interface up or down. */
  link(index: number, state: "up" | "down"): void {
    ip("-n", this.#space(index), "link", "set", "eth0", state);
  }

  async remove(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.remove()));
    for (let index = 0; index < this.nodes.length; index++) {
      quietly("netns", "del", this.#space(index));
    }
    quietly("netns", "del", this.#space(CLONE));
    quietly("netns", "del", this.#bridgeSpace);
    const bugs = this.nodes.flatMap((node) =>
      node.output.split("\n").filter((line) => line.includes("a programming error")),
    );
    if (bugs.length > 0) throw new Error(bugs.join("\n"));
  }
}
