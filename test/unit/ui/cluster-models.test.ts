import { describe, expect, test } from "vitest";
import {
  healthItems,
  findLeader,
  reachWarning,
  removalEffects,
  shareViews,
} from "../../../src/ui/models/cluster.ts";
import { aCluster, aSwarms, aTemplate } from "../../support/fake-http-service.ts";
import { openForm } from "../../support/ui-form.ts";
import { aPair, createUiApp, uiNode } from "../../support/ui-site.ts";
import { AppError, joinTokenState } from "../../../src/domain/index.ts";

const item = (view: Parameters<typeof healthItems>[0], name: string) =>
  healthItems(view).find((one) => one.name === name);

describe("the health items", () => {
  test("name nodes that are down, spare voters, and differences with their start", () => {
    const view = aCluster();
    expect(item(view, "Members")).toMatchObject({ state: { word: "4 of 5 up", tone: "warn" } });
    expect(item(view, "Members")?.detail).toBe("node-4 is suspect");
    expect(item(view, "Quorum")?.detail).toBe("4 of 5 voters alive, 1 more may fail");
    expect(item(view, "State")).toMatchObject({
      detail: "node-2 in 1 entry",
      since: expect.any(String),
    });
  });

  test("say that two nodes need each other, and No when one is down", () => {
    const pair = aPair();
    const down = item(pair, "Quorum");
    expect(down?.state).toMatchObject({ word: "No", tone: "bad" });
    expect(down?.detail).toContain("changes are refused");
    const quorum = { ...pair.quorum, available: true, alive: pair.quorum.voters };
    expect(item({ ...pair, quorum }, "Quorum")?.detail).toContain("both voters are needed");
  });

  test("call a node that is briefly behind catching up, not different", () => {
    const view = { ...aCluster(), divergence: [] };
    expect(item(view, "State")?.state.word).toBe("Catching up");
    const members = view.members.map((one) => ({ ...one, in_sync: true }));
    expect(item({ ...view, members }, "State")?.state.word).toBe("In sync");
  });
});

test("the cluster's card says which nodes can take each other's guests", async () => {
  const refused_by = [{ nodes: ["b"], reason: "no avx2" }];
  const guests = { groups: [{ nodes: ["a"], refused_by }], best_guest_cpu: "Nehalem-v2" };
  const view = () => ({ ...aCluster(), guests });
  const { app } = createUiApp("full", undefined, () => ({ cluster: { view } }));
  expect(await (await app.request("/ui/cluster")).text()).toMatch(
    /A guest of a cannot continue on b: no avx2\..*Nehalem-v2/,
  );
});

describe("the shares of a download", () => {
  const [swarm] = aSwarms();

  test("name the builder and waiting nodes, and show 100 % only for complete copies", () => {
    const nearly = swarm!.nodes.map((node) =>
      node.node_id === "node-2" ? { ...node, have_chunks: 2_047 } : node,
    );
    const shares = shareViews({ ...swarm!, nodes: nearly }, ["node-4"], "node-1");
    expect(shares.map((share) => [share.nodeId, share.percent, share.isBuilder])).toEqual([
      ["node-1", 100, true],
      ["node-2", 99, false],
      ["node-3", 43, false],
      ["node-4", 0, false],
    ]);
    expect(shares[1]?.text).toContain("from 1 node · receives 9 MB/s");
    expect(shares[3]?.text).toBe("waiting for the first chunk");
  });
});

describe("join tokens", () => {
  const now = Date.parse("2026-11-20T12:00:00Z");
  const token = (expires_at: string, uses_left: number) => ({
    token_id: "tok",
    created_at: "2026-11-20T11:00:00Z",
    expires_at,
    uses_left,
  });
  test.each([
    ["2026-11-20T13:00:00Z", 1, "GOOD"],
    ["2026-11-20T13:00:00Z", 0, "USED"],
    ["2026-11-20T11:59:59Z", 1, "EXPIRED"],
  ])("valid until %s with %i uses: %s", (expires, uses, state) => {
    expect(joinTokenState(token(expires, uses), now)).toBe(state);
  });

  test("a revoked token is not shown as good", () => {
    const revoked = { ...token("2026-11-20T13:00:00Z", 1), revoked_at: "2026-11-20T11:00:00Z" };
    expect(joinTokenState(revoked, now)).toBe("REVOKED");
  });

  test("a node that only listens on loopback says that other hosts cannot join", () => {
    const reach = (...addresses: string[]) => reachWarning({ ...aCluster(), addresses });
    expect(reach("/ip4/127.0.0.1/tcp/7331")).toContain("--p2p-listen");
    expect(reach("/ip4/127.0.0.1/tcp/7331", "/ip4/10.0.0.1/tcp/7331")).toBe("");
  });
});

test("a removal says what is lost and what the new quorum is", () => {
  const [one, two, three] = aCluster().members;
  const view = { ...aCluster(), members: [one!, two!, three!] };
  const effects = removalEffects("node-2", view, [aTemplate({ display_name: "web" })]).join("\n");
  expect(effects).toContain("1 template not ready on any other node: web.");
  expect(effects).toContain("only possible while both are up");
});

describe("the removal page", () => {
  const path = "/ui/cluster/members/node-2/remove";
  const copy = { kind: "snapshot", id: "snap-1", name: "<b>before</b>" } as const;

  test.each([
    ["the serving node", "full", "node-1", "let it leave"],
    ["a lone node", "empty", "node-a", "is in no cluster"],
    ["a member without a quorum", "two", "node-2", "no quorum"],
  ] as const)("has no button for %s", async (_name, kind, id, why) => {
    const page = await createUiApp(kind).app.request(`/ui/cluster/members/${id}/remove`);
    const markup = await page.text();
    expect(markup).toContain(why);
    expect(markup).not.toContain('id="send"');
  });

  test("asks for no confirmation of data loss when nothing is lost", async () => {
    const { app, service } = createUiApp();
    service.cluster = aCluster();
    const form = await openForm(app, path);
    expect(form.markup).not.toContain("accept_data_loss");
    await form.send();
    expect(service.calls.at(-1)?.argument).toEqual({ id: "node-2" });
  });

  test("lists data that only this node has, and removes it after confirmation", async () => {
    const { app, service } = createUiApp();
    service.cluster = aCluster();
    service.onlyCopies.push(copy);
    const form = await openForm(app, path);
    expect(form.markup).toContain('href="/ui/snapshots/snap-1"');
    expect(form.markup).not.toContain(copy.name);
    expect(form.markup).toContain('name="accept_data_loss"');
    service.failWith = new AppError("data_would_be_lost", "only node-2 has snap-1");
    const refused = await form.send();
    expect(refused.status).toBe(409);
    expect(await refused.text()).toContain("only node-2 has snap-1");
    service.failWith = undefined;
    await form.send({ accept_data_loss: "on" });
    expect(service.calls.at(-1)?.argument).toMatchObject({ accept_data_loss: true });
  });
});

test("a leader whose session has expired leads nothing", () => {
  const view = aCluster();
  const template = aTemplate({ template_id: "tpl-1" });
  expect(findLeader(view, template)?.node_id).toBe("node-1");
  const leaders = view.leaders.map((leader) => ({ ...leader, valid: false }));
  expect(findLeader({ ...view, leaders }, template)).toBeUndefined();
});

test("a dead node's page gives its silence as the cause, and a lone node cannot be drained", async () => {
  const node = uiNode({ healthy: false, drained: true });
  const { app } = createUiApp("empty", undefined, () => ({ nodes: { get: () => node } }));
  const markup = await (await app.request("/ui/nodes/node-a")).text();
  expect(/class="lead">([^<]*)/.exec(markup)?.[1]).toContain("It does not respond.");
  expect(markup).toContain("<title>Unhealthy: node node-a");
  expect(markup).not.toMatch(/href="[^"]*drain"/);
});

test("an open Doctor page does not repeat the costly checks, but a load does", async () => {
  let checks = 0;
  const checkPrograms = async () => [
    { check: "QEMU", result: "ok" as const, detail: `run ${++checks}` },
  ];
  const { app } = createUiApp("empty", undefined, (_service, { status }) => ({
    status: { ...status, checkPrograms },
  }));
  expect(await (await app.request("/ui/doctor")).text()).toContain("run 1");
  const stream = await app.request("/ui/stream?page=/ui/doctor");
  let sent = "";
  for await (const text of stream.body!.pipeThrough(new TextDecoderStream()))
    if (/run \d/.test((sent += text))) break;
  expect(sent).toContain("run 1");
  expect(await (await app.request("/ui/doctor")).text()).toContain("run 2");
});
