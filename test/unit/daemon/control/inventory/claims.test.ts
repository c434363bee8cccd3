/** Ids and names are unique in the cluster, and duplicates of a partition are refused. */
import { describe, expect, it } from "vitest";
import { InventoryNet } from "../../../../support/inventory-net.ts";

const taken = { code: "sandbox_already_exists" };
const inProgress = { meta: { reason: "creation_in_progress" } };
const outcomes = async (starts: readonly Promise<unknown>[]) =>
  (await Promise.allSettled(starts)).map(({ status }) => status === "fulfilled");

describe.each(["none", "the first", "the last"])("an id or name, with %s as arbiter", (choice) => {
  async function make(...names: string[]): Promise<InventoryNet> {
    const net = await InventoryNet.make(...names);
    if (choice !== "none") await net.appoint(names.at(choice === "the first" ? 0 : -1)!);
    return net;
  }

  it("is refused on every node, as an id and as a name, until its sandbox is deleted", async () => {
    const net = await make("a", "b");
    await net.node("a").start({ sandbox_id: "one", name: "web" });
    for (const node of [net.node("a"), net.node("b")]) {
      for (const key of ["one", "web"]) {
        await expect(node.start({ sandbox_id: key })).rejects.toMatchObject(taken);
        await expect(node.start({ sandbox_id: "new", name: key })).rejects.toMatchObject(taken);
      }
    }
    await net.gossip();
    // The node's own response counts, not the gossip that lacks the deletion.
    net.node("a").remove("one");
    await net.node("b").start({ sandbox_id: "one", name: "web" });
    expect(await net.node("a").rpc.find("web")).toMatchObject({ location: { nodeId: "b" } });
  });

  it("goes to exactly one of several simultaneous requests", async () => {
    const net = await make("a", "b", "c");
    const nodes = ["c", "b", "a", "a"].map((name) => net.node(name));
    const byName = nodes.map((node, at) => node.start({ sandbox_id: `s${at}`, name: "web" }));
    const byId = nodes.map((node) => node.start({ sandbox_id: "same" }));
    const volumes = nodes.map((node) => node.createVolume("web"));
    for (const results of await Promise.all([byName, byId, volumes].map(outcomes))) {
      expect(results.filter(Boolean)).toHaveLength(1);
    }
  });

  it("is not taken from a start that is under way, and is free when that fails", async () => {
    const net = await make("a", "b");
    const failing = net.node("b").rpc.claimSandbox(["web"], async () => {
      await expect(net.node("a").start({ sandbox_id: "web" })).rejects.toMatchObject(inProgress);
      throw new Error("no memory");
    });
    await expect(failing).rejects.toThrow("no memory");
    await net.node("a").start({ sandbox_id: "web" });
  });

  it("ends its wait for another request when its own request is aborted", async () => {
    const net = await make("a");
    const { rpc } = net.node("a");
    const signal = AbortSignal.abort(new Error("cancelled"));
    const claim = () => rpc.claimSandbox(["web"], async () => undefined, { signal });
    await expect(rpc.claimSandbox(["web"], claim)).rejects.toThrow("cancelled");
  });

  it("is refused at once if one key has a sandbox and the other only a claim", async () => {
    const net = await make("a", "b", "c");
    await net.node("c").start({ sandbox_id: "one" });
    const start = () => net.node("a").start({ sandbox_id: "one", name: "web" });
    await expect(net.node("b").rpc.claimSandbox(["web"], start)).rejects.toMatchObject(taken);
  });

  it("goes to one of two requests that each want the other's key as well", async () => {
    const net = await make("a", "b");
    const a = net.node("a").start({ sandbox_id: "one", name: "two" });
    const b = net.node("b").start({ sandbox_id: "two", name: "one" });
    expect(await Promise.allSettled([a, b])).toMatchObject([{ value: {} }, { reason: taken }]);
  });

  it("is not called taken for a start or a claim on another node", async () => {
    const net = await make("a", "b");
    const [a, b] = [net.node("a"), net.node("b")];
    const startTwice = () => {
      b.put({ sandbox_id: "one", name: "web" });
      return a.start({ sandbox_id: "two", name: "web" });
    };
    await expect(b.rpc.claimSandbox(["web"], startTwice)).rejects.toMatchObject(inProgress);
    await expect(a.start({ sandbox_id: "web" })).rejects.toMatchObject(taken);
    const create = () => a.createVolume("data");
    await expect(b.rpc.claimVolume("data", create)).rejects.toMatchObject(inProgress);
    await b.createVolume("data");
    await expect(create()).rejects.toMatchObject({ code: "volume_already_exists" });
  });

  it("stays taken while its node is down or starting, until that node is removed", async () => {
    const net = await make("a", "b", "c");
    net.node("a").put({ sandbox_id: "one", name: "web" });
    // Only c has heard of it.
    await net.gossip(["c"]);
    const start = () => net.node("b").start({ sandbox_id: "two", name: "web" });
    await net.restart("a", { recovers: false });
    await expect(start()).rejects.toMatchObject(taken);
    net.cut("a", "b", "c");
    await expect(start()).rejects.toThrow("sandbox one on node a, which does not respond");
    await net.node("b").start({ sandbox_id: "other" });
    net.setMembers("b", "c");
    await start();
  });

  it("goes to one of two nodes that reach only a third one", async () => {
    const net = await make("a", "b", "c");
    net.cut("a", "b");
    const starts = ["a", "b"].map((name) => net.node(name).start({ sandbox_id: "web" }));
    expect(await outcomes(starts)).toEqual([true, false]);
  });

  it("is free right after a deletion behind a broken link, and taken without that deletion", async () => {
    const net = await make("a", "b", "c");
    await net.node("a").start({ sandbox_id: "web" });
    await net.gossip();
    net.healthy.add("a");
    net.cut("a", "b");
    const start = () => net.node("b").start({ sandbox_id: "web" });
    await expect(start()).rejects.toMatchObject(taken);

    net.node("a").remove("web");
    // The deletion arrives late, as it does through a third member.
    net.duringWait = async () => {
      net.heal();
      await net.gossip();
      net.cut("a", "b");
    };
    expect(await start()).toMatchObject({ node_id: "b" });
  });

  it("is free when its node has deleted the sandbox before it went down", async () => {
    const net = await make("a", "b");
    await net.node("a").start({ sandbox_id: "web" });
    await net.gossip();
    net.node("a").remove("web");
    await net.gossip();
    net.cut("a", "b");
    expect(await net.node("b").start({ sandbox_id: "web" })).toMatchObject({ node_id: "b" });
  });
});

it("names are unique for each project, and ids for all", async () => {
  const net = await InventoryNet.make("a", "b");
  const [a, b] = [net.node("a"), net.node("b")];
  await a.start({ sandbox_id: "one", name: "web", project: "red" });
  await b.start({ sandbox_id: "two", name: "web", project: "blue" });
  await b.start({ sandbox_id: "three", name: "web" });
  for (const wanted of [
    { sandbox_id: "new", name: "web", project: "red" },
    { sandbox_id: "new", name: "one", project: "red" },
    { sandbox_id: "one", project: "blue" },
    // The operator's name would mean the project's sandbox.
    { sandbox_id: "web", project: "green" },
  ]) {
    await expect(b.start(wanted)).rejects.toMatchObject(taken);
  }
  const found = await Promise.all(["red/web", "blue/web", "web"].map((key) => a.rpc.find(key)));
  expect(found.map(({ location }) => location?.sandboxId)).toEqual(["one", "two", "three"]);
});

it("a duplicate of a partition is refused with both candidates, unless its node is named", async () => {
  const net = await InventoryNet.make("a", "b", "c");
  net.cut("a", "b", "c");
  await net.node("a").start({ sandbox_id: "one", name: "web" });
  await net.node("b").start({ sandbox_id: "two", name: "web" });
  net.heal();
  const ambiguous = {
    code: "name_ambiguous",
    message: expect.stringMatching(/one@a.*two@b/) as string,
  };
  // Without gossip, the responses show it.
  await expect(net.node("c").rpc.find("web")).rejects.toMatchObject(ambiguous);
  await net.gossip();
  net.cut("b", "c");
  for (const { rpc } of ["a", "b", "c"].map((name) => net.node(name))) {
    await expect(rpc.find("web")).rejects.toMatchObject(ambiguous);
    expect(await rpc.find("web@a")).toMatchObject({ location: { sandboxId: "one" } });
    expect(await rpc.find("web@c")).not.toHaveProperty("location");
  }
  net.node("b").remove("two");
  expect(await net.node("a").rpc.find("web")).toMatchObject({ location: { nodeId: "a" } });
});

describe("the arbiter", () => {
  const NODES = ["a", "b", "c", "d", "e"];

  it("is the only member that the claim of a free name asks", async () => {
    const net = await InventoryNet.make(...NODES);
    await net.appoint("a");
    net.traffic.requests = 0;
    await net.node("c").start({ sandbox_id: "one", name: "web" });
    await net.node("d").createVolume("data");
    expect(net.traffic.requests).toBe(2);
    await expect(net.node("e").start({ sandbox_id: "web" })).rejects.toMatchObject(taken);
    expect(net.traffic.requests).toBe(4);
  });

  it.each(["restarts", "is replaced"])("knows names without gossip when it %s", async (event) => {
    const net = await InventoryNet.make(...NODES);
    await net.appoint("a");
    await net.node("c").start({ sandbox_id: "one", name: "web" });
    await net.node("c").createVolume("data");
    if (event === "restarts") await net.restart("a");
    else net.arbiter = "b";
    // The first claims come before the members' keys are listed, and the others after that.
    for (const name of ["d", "e", "d", "e"]) {
      await expect(net.node(name).start({ sandbox_id: "web" })).rejects.toMatchObject(taken);
      await expect(net.node(name).createVolume("data")).rejects.toThrow("already exists");
      await new Promise(setImmediate);
    }
  });

  it("knows the names that were given out while another node was the arbiter", async () => {
    const net = await InventoryNet.make(...NODES);
    await net.appoint("a");
    net.cut("a", "b", "c");
    await net.appoint("b");
    await net.node("c").start({ sandbox_id: "one", name: "web" });
    net.heal();
    net.arbiter = "a";
    await expect(net.node("d").start({ sandbox_id: "web" })).rejects.toMatchObject(taken);
  });

  it("need not be reached by a node whose names the others then respect", async () => {
    const net = await InventoryNet.make(...NODES);
    await net.appoint("a");
    net.cut("a", "c");
    await net.node("c").start({ sandbox_id: "one", name: "web" });
    net.clock.time += 60_000;
    await expect(net.node("d").start({ sandbox_id: "web" })).rejects.toMatchObject(taken);
  });

  it("forgets former names, but no present name", async () => {
    const net = await InventoryNet.make(...NODES);
    await net.appoint("a");
    const node = net.node("c");
    await node.start({ sandbox_id: "kept" });
    for (let number = 0; number < 1_100; number++)
      await node.rpc.claimSandbox([`former-${number}`], async () => undefined);
    net.clock.time += 60_000;
    net.traffic.requests = 0;
    await net.node("d").start({ sandbox_id: "former-0" });
    expect(net.traffic.requests).toBe(1);
    await expect(net.node("d").start({ sandbox_id: "kept" })).rejects.toMatchObject(taken);
  });
});
