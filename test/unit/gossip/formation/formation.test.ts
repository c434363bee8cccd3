import { describe, expect, it } from "vitest";
import { AppError } from "../../../../src/domain/index.ts";
import { PeerNet } from "./peers.ts";

const ABC = ["a", "b", "c"];
const clusters = (net: PeerNet) => [...net.hosts.values()].map(({ clusterId }) => clusterId);
const waitingFor = (net: PeerNet, host: string) => net.hosts.get(host)?.formation.waitingFor();

async function startAll(hosts: readonly string[], peers: readonly string[], net = new PeerNet()) {
  for (const host of hosts) await net.start(host, peers);
  await net.run(20_000);
  return net;
}

describe("nodes without a cluster", () => {
  it("found one cluster when the last peer has started, and say until then what is missing", async () => {
    const net = await startAll(["c", "b"], ABC);
    expect(waitingFor(net, "c")).toContain("no response from a:7331 (refused)");
    await startAll(["a"], ABC, net);
    expect(clusters(net)).toEqual(["of-a", "of-a", "of-a"]);
    expect(waitingFor(net, "a")).toBeUndefined();
  });

  it("found a cluster if each lists only the others", async () => {
    const net = new PeerNet();
    for (const host of ABC)
      await net.start(
        host,
        ABC.filter((other) => other !== host),
      );
    await net.run(20_000);
    expect(clusters(net)).toEqual(["of-a", "of-a", "of-a"]);
  });

  it("found nothing while a peer is silent or has another secret, however many they are", async () => {
    const peers = [...ABC, "d"];
    const net = await startAll(ABC, peers);
    await net.start("d", peers, { secret: "other" });
    await net.run(20_000);
    expect(net.founders).toEqual([]);
    expect(waitingFor(net, "a")).toContain("d:7331 (other secret)");
  });

  it("count a node with two addresses once", async () => {
    const net = await startAll(["a", "b"], ["a", "b", "b2"]);
    net.hosts.set("b2", net.hosts.get("b")!);
    await net.run(20_000);
    expect(waitingFor(net, "a")).toBe("3 nodes, of which peers leads to 2: a, b");
  });

  it("found nothing while two nodes have one name", async () => {
    const net = new PeerNet();
    await net.start("c", ABC, { nodeId: "b" });
    await startAll(["a", "b"], ABC, net);
    expect(net.founders).toEqual([]);
    expect(waitingFor(net, "a")).toContain("several nodes have the name b");
  });

  it("only join without bootstrap_expect", async () => {
    const net = new PeerNet();
    for (const host of ABC) await net.start(host, ABC, { bootstrapExpect: 0 });
    await net.run(20_000);
    expect(waitingFor(net, "a")).toContain("no node that responds has bootstrap_expect");
    await startAll(["c"], ABC, net);
    expect(clusters(net)).toEqual(["of-c", "of-c", "of-c"]);
  });

  it("let the node with templates be the founder", async () => {
    const net = new PeerNet();
    await net.start("c", ABC, { hasRecords: true });
    await startAll(["a", "b"], ABC, net);
    expect(net.founders).toEqual(["c"]);
  });

  it("found nothing beside a node that has left, which stays alone", async () => {
    const net = new PeerNet();
    await net.start("c", ABC, { hasLeft: true });
    await startAll(["a", "b"], ABC, net);
    expect(net.founders).toEqual([]);
    expect(waitingFor(net, "a")).toContain("c has left its cluster");
    await net.start("a", ABC, { memberOf: "first" });
    await net.run(20_000);
    expect(net.hosts.get("b")?.clusterId).toBe("first");
    expect(net.hosts.get("c")?.clusterId).toBeUndefined();
    expect(waitingFor(net, "c")).toBeUndefined();
  });
});

describe("a node that may know of a cluster", () => {
  it("prevents a founding after its restart, if a member has once asked it", async () => {
    const net = new PeerNet();
    await net.start("m", ["b"], { memberOf: "first" });
    const { disk } = await net.start("b", ABC);
    await net.run(20_000);
    await net.stop("m");
    await net.start("b", ABC, { disk });
    await startAll(["a", "c"], ABC, net);
    expect(net.founders).toEqual([]);
    expect(waitingFor(net, "a")).toContain("a member of the cluster first, which b knows");
  });

  it("prevents a founding if its row cannot be read", async () => {
    const net = new PeerNet();
    await net.start("b", ABC, { disk: new Map([["formation", { promises: 1 }]]) });
    await startAll(["a", "c"], ABC, net);
    expect(net.founders).toEqual([]);
  });

  it("keeps its promise across a restart, while the founder is missing from peers", async () => {
    const net = new PeerNet();
    // Nobody hears that a has succeeded.
    net.loses = () => net.founders.length > 0;
    await startAll(ABC, ABC, net);
    await net.stop("a");
    const others = ["b", "c", "d"];
    for (const host of ["b", "c"])
      await net.start(host, others, { disk: net.hosts.get(host)!.disk });
    net.loses = () => false;
    await startAll(["d"], others, net);
    expect(net.founders).toEqual(["a"]);
    expect(waitingFor(net, "b")).toContain("a may have founded a cluster");
  });

  it("drops its promise when the founder reports that the attempt has failed", async () => {
    const net = new PeerNet();
    net.loses = (request) => request === "a promise c";
    await startAll(ABC, ABC, net);
    expect(net.requests).toContain("a promise b");
    net.hosts.get("a")!.peers = ["nowhere"];
    await net.run(20_000);
    await net.stop("a");
    const others = ["b", "c", "d"];
    for (const peer of net.hosts.values()) peer.peers = others;
    await startAll(["d"], others, net);
    expect(clusters(net)).toEqual(["of-b", "of-b", "of-b"]);
  });
});

describe("a joining node", () => {
  it("keeps its token while its name is taken, and asks for the former member's removal", async () => {
    const net = new PeerNet();
    net.joinError = new AppError("node_name_taken");
    await net.start("a", [], { memberOf: "first" });
    await startAll(["b"], ["a"], net);
    expect(waitingFor(net, "b")).toBe("admission to the cluster first: the member is up");
    expect(net.requests.filter((request) => request === "b token a")).toHaveLength(1);
    net.joinError = undefined;
    await net.run(5_000);
    expect(clusters(net)).toEqual(["first", "first"]);
  });

  it("joins neither of two clusters that have the secret", async () => {
    const net = new PeerNet();
    await net.start("a", ABC, { memberOf: "first" });
    await net.start("b", ABC, { memberOf: "second" });
    await startAll(["c"], ABC, net);
    expect(waitingFor(net, "c")).toContain("a choice between the clusters first and second");
  });
});

describe("a member", () => {
  it("warns of another cluster with its secret until that cluster is gone", async () => {
    const net = new PeerNet();
    const { warnings } = await net.start("a", ["a", "b"], { memberOf: "first" });
    await net.start("b", ["a", "b"], { memberOf: "second" });
    await net.run(5_000);
    expect(warnings.list()).toMatchObject([{ code: "cluster_mismatch", node_id: "b" }]);
    await net.stop("b");
    await net.run(80_000);
    expect(warnings.list()).toEqual([]);
  });

  it("warns of a peer with another secret only when the difference lasts", async () => {
    const net = new PeerNet();
    const { warnings } = await net.start("a", ["a", "b"], { memberOf: "first" });
    const other = await net.start("b", ["a", "b"], { memberOf: "first", secret: "new" });
    await net.run(240_000);
    expect(warnings.list()).toEqual([]);
    await net.run(180_000);
    expect(warnings.list()).toMatchObject([{ code: "cluster_mismatch", node_id: "b:7331" }]);
    other.secret = "";
    await net.run(80_000);
    expect(warnings.list()).toEqual([]);
  });
});
