/** `cluster leave --move` under load, beside restarts, and when it cannot end. */
import { expect, it, onTestFinished } from "vitest";
import type { NodeContents, SandboxInfo } from "../../src/domain/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { formed, launch, openSecretSite, waitsFor } from "../support/secret-site.ts";
import { scaled } from "../support/time-scale.ts";
import {
  awaitMembers,
  leave,
  leaveAndDie,
  locateSandboxes,
  readView,
  run,
  send,
  startCluster,
} from "./scale-down-cluster.ts";

const awaitObstacle = (node: TestDaemon, text: string) =>
  waitFor(`the obstacle "${text}"`, async () => {
    const { leaving } = (await node.get("/v1/nodes/self/contents")) as NodeContents;
    return leaving?.obstacles.some((one) => one.includes(text));
  });

const awaitDrained = (node: TestDaemon, name: string, drained: boolean) =>
  waitFor(`drained of ${name} to be ${drained}`, async () => {
    return (await node.get(`/v1/nodes/${name}`))["drained"] === drained;
  });

/** Only these nodes fit the sandboxes that ask for `zone`. */
const labelled =
  (...names: string[]) =>
  (name: string) =>
    names.includes(name) ? ["--node-labels", "zone=old"] : [];
const BOUND = { node_labels: { zone: "old" } };

it("takes five nodes to three while clients start and use sandboxes, and a node restarts", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c", "d", "e"]);
  const [a, b, c, d, e] = nodes;
  await makeTemplate("web");
  const names = ["d-1", "d-2", "d-3", "e-1", "e-2", "e-3"];
  await Promise.all(names.map((name) => run(name.startsWith("d") ? d : e, name)));
  // A request for a sandbox on the restarting node would fail for that reason.
  await send(a, "POST", "/v1/nodes/c/drain", {});
  await c.stop();
  const state = { isOver: false };
  const failures: string[] = [];
  const clients = [a, b].map(async (node, client) => {
    for (let count = 0; !state.isOver; count++) {
      const name = `new-${client}-${count}`;
      const start = { template_id: "web", name, node: "any" };
      const used = `/v1/sandboxes/${names[count % names.length] ?? ""}`;
      const responses = [await node.request("GET", used)];
      if (count < 40) responses.push(await node.request("POST", "/v1/sandboxes", start));
      if (responses[1]?.status === 201) names.push(name);
      failures.push(...responses.flatMap((one) => (one.status < 300 ? [] : JSON.stringify(one))));
    }
  });

  await Promise.all([leaveAndDie(d), leaveAndDie(e), c.start()]).finally(
    () => (state.isOver = true),
  );

  await Promise.all(clients);
  expect(failures).toEqual([]);
  await send(a, "POST", "/v1/nodes/c/drain", { drained: false });
  for (const node of [a, b, c]) await awaitMembers(node, ["a", "b", "c"]);
  const found = await locateSandboxes(c);
  expect(Object.keys(found).sort()).toEqual(names.sort());
  expect(Object.values(found).filter((one) => !/^RUNNING on [ab]$/.test(one))).toEqual([]);
});

it("keeps its vote while one of the two remaining nodes is down", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c"]);
  const [a, b, c] = nodes;
  await makeTemplate("web");
  await run(c, "box");
  await b.stop();

  const leaving = leaveAndDie(c);
  await awaitObstacle(c, "the cluster needs the vote of c until b responds");
  await send(a, "POST", "/v1/projects", { name: "needs-a-quorum" });
  await b.start();
  await leaving;

  for (const node of [a, b]) await awaitMembers(node, ["a", "b"]);
  await send(b, "POST", "/v1/projects", { name: "still-has-one" });
  expect(await locateSandboxes(b)).toEqual({ box: "RUNNING on a" });
});

it("says what stays at the timeout, leaves the quorum to the rest, and serves again after a restart", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c"], labelled("b", "c"));
  const [a, b, c] = nodes;
  await makeTemplate("web");
  await Promise.all([run(b, "bound-1", BOUND), run(c, "bound-2", BOUND), run(c, "free")]);
  const stayed = await Promise.all([b, c].map((node) => leave(node, scaled(6_000))));
  expect(stayed.map(({ code }) => code)).toEqual([7, 7]);
  const said = stayed.map(({ stderr }) => stderr).join("");
  expect(said).toMatch(/has not left after \d+ s, and keeps sandbox \S+ \(bound-1, RUNNING\)/);
  expect(said).toContain("node a lacks the label zone=old");

  for (const node of [b, c]) node.signal("SIGUSR2");
  await Promise.all([b.exited, c.exited]);
  await send(a, "POST", "/v1/projects", { name: "needs-a-quorum" });

  await Promise.all([b.start(), c.start()]);
  for (const name of ["b", "c"]) await awaitDrained(a, name, false);
  await awaitMembers(a, ["a", "b", "c"]);
  await waitFor("all sandboxes to run", async () => {
    const found = Object.values(await locateSandboxes(a));
    return found.filter((one) => one.startsWith("RUNNING")).length === 3;
  });
});

it("ends with its daemon or its drain, and keeps a drain that an operator has asked for", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b"], labelled("b"));
  const [a, b] = nodes;
  await makeTemplate("web");
  await run(b, "bound", BOUND);
  const interrupt = async (how: () => unknown) => {
    const leaving = leave(b);
    await awaitObstacle(b, "lacks the label");
    await how();
    return leaving;
  };
  const restart = async () => {
    await b.exited;
    await b.start();
    await awaitMembers(b, ["a", "b"]);
  };

  const stopped = await interrupt(() => b.signal("SIGUSR2"));
  expect(stopped).toMatchObject({ code: 75, stderr: expect.stringContaining("b has not left") });
  await restart();
  await b.says("this node has restarted before it could leave");
  await awaitDrained(a, "b", false);

  const undrained = await interrupt(() => a.cli(["cluster", "undrain", "b"]));
  expect(undrained).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("no longer drained"),
  });

  await send(a, "POST", "/v1/nodes/b/drain", {});
  await interrupt(() => b.signal("SIGUSR2"));
  await restart();
  await send(b, "POST", "/v1/projects", { name: "needs-a-quorum" });
  expect(await b.get("/v1/nodes/b")).toMatchObject({ drained: true });

  // Two commands share one attempt, which ends when its obstacle has gone.
  const both = Promise.all([leave(b), leave(b)]);
  await awaitObstacle(b, "lacks the label");
  const page = await (await a.fetch(a.url, "/ui/nodes/b")).text();
  expect(page).toMatch(/It leaves the cluster[^]*lacks the label/);
  await send(a, "DELETE", "/v1/sandboxes/bound");
  expect((await both).map(({ code }) => code)).toEqual([0, 0]);
  expect((await leave(b)).code).toBe(0);
  await awaitMembers(a, ["a"]);
});

it("passes on the only copy of an on-demand image, while the next holder leaves too", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c"]);
  await makeTemplate("web", { on_demand: true, copies: 1 });
  const [holder] = (await nodes[0].get("/v1/templates/web"))["desired_nodes"] as string[];
  const name = holder === "c" ? "b" : "c";
  const staying = nodes[name === "b" ? 1 : 2];
  await Promise.all(nodes.filter((node) => node !== staying).map(leaveAndDie));

  await awaitMembers(staying, [name]);
  await waitFor("the template on the remaining node", async () => {
    const { status, desired_nodes } = await staying.get("/v1/templates/web");
    return status === "READY" && String(desired_nodes) === name;
  });
  expect(await run(staying, "after")).toMatchObject({ status: "RUNNING" });
  expect((await readView(staying)).losses ?? []).toEqual([]);
});

it("passes on the only copy of a sandbox whose node is down", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c", "d", "e"]);
  const [a, ...others] = nodes;
  await makeTemplate("web");
  await run(a, "box", { durable: true });
  await send(a, "POST", "/v1/sandboxes/box/pause", {});
  // A running sandbox is not taken over without an operator.
  await send(a, "POST", "/v1/sandboxes/box/resume", {});
  const { checkpoint } = (await a.get("/v1/sandboxes/box")) as SandboxInfo;
  const ids = await Promise.all(others.map(async (one) => (await readView(one)).node_id));
  const holder = others[ids.indexOf(checkpoint?.holders[0] ?? "")]!;
  const other = others.find((one) => one !== holder)!;
  await a.kill();
  await waitFor("a to be down", async () => (await other.get("/v1/nodes/a"))["healthy"] === false);

  await leaveAndDie(holder);

  const recovered = await send(other, "POST", "/v1/sandboxes/box/recover", {
    accept_data_loss: true,
  });
  expect(recovered).toMatchObject({ checkpoint_at: checkpoint?.taken_at });
});

it("lets a node with a secret stop waiting, leave, and join again with its old disk", async () => {
  const site = await openSecretSite(2);
  onTestFinished(() => site.remove());
  const [first, second] = await Promise.all([
    site.make(0, site.settings(2)),
    site.make(1, site.settings(2)),
  ]);
  await launch(second);
  await waitsFor(second, "nothing listens there");
  expect((await leave(second)).code).toBe(0);
  await second.stop();
  await Promise.all([launch(first), launch(second)]);
  await formed([first, second]);
  const template_id = await site.build(second);
  await send(first, "POST", "/v1/projects", { name: "shop" });
  await run(second, "box", { template_id });
  const { snapshot_id } = await send(second, "POST", "/v1/sandboxes/box/snapshots", {});
  const { peer_id } = await readView(second);

  expect((await leave(second)).code).toBe(0);
  expect((await leave(second)).code).toBe(0);
  await awaitMembers(first, ["node-0"]);
  await second.stop();
  await launch(second);

  await formed([first, second]);
  const { members } = await readView(first);
  expect(members).toMatchObject([{ drained: false }, { drained: false }]);
  expect(members[1]?.peer_id).not.toBe(peer_id);
  expect(await locateSandboxes(second)).toEqual({ box: "RUNNING on node-0" });
  await run(first, "of-snapshot", { template_id: snapshot_id });
});

it("fails on a node without a cluster that has sandboxes, and refuses contradicting flags", async () => {
  const site = await openSecretSite(1);
  onTestFinished(() => site.remove());
  const node = await site.make(0);
  await node.start();
  for (const [flags, text] of [
    [["--move", "--force"], "cannot be used with option '--force'"],
    [["--timeout", "5m"], "--timeout needs --move"],
  ] as const) {
    const refused = await node.cli(["cluster", "leave", ...flags]);
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining(text) });
  }
  const both = await node.request("POST", "/v1/cluster/leave?move=true&accept_data_loss=true");
  expect(both).toMatchObject({ status: 400, body: { code: "invalid_request" } });

  expect((await leave(node)).code).toBe(0);
  await run(node, "box", { template_id: await site.build(node) });
  const text = "node-0 is in no cluster, so no other node can take its 1 sandbox";
  expect(await leave(node)).toMatchObject({ code: 4, stderr: expect.stringContaining(text) });
});
