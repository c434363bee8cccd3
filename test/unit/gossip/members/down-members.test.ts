import { expect, test } from "vitest";
import { toErrorCode, type LossReport } from "../../../../src/domain/index.ts";
import { MemberNet, type Member } from "../../../support/members.ts";

async function form(...names: string[]) {
  const net = new MemberNet();
  const a = await net.found("a");
  for (const name of names) await net.join(a, name);
  const count = names.length + 1;
  await net.until("all to vote", () =>
    net.members.every(({ cluster }) => cluster.members.voters()?.nodes.length === count),
  );
  await net.line.run(1_000);
  return { net, nodes: [...net.members] as [Member, Member, Member, Member, Member] };
}

type Prepare = Parameters<Member["cluster"]["removeDownMember"]>[1];

const tryRemoval = (net: MemberNet, at: Member, name: string, prepare?: Prepare): Promise<string> =>
  net.run(at.cluster.removeDownMember(name, prepare).then(() => "done", toErrorCode));

/** Repeats the request as a waiting node does. @returns the outcomes until the first success */
async function keepTrying(net: MemberNet, at: Member, name: string, prepare?: Prepare) {
  const outcomes = new Set<string>();
  for (let turn = 0; turn < 25 && !outcomes.has("done"); turn++) {
    outcomes.add(await tryRemoval(net, at, name, prepare));
    await net.line.run(1_000);
  }
  return [...outcomes];
}

test("a member that is down is replaced, and a repeated request leaves the new one alone", async () => {
  const { net, nodes } = await form("b", "c");
  const [a, b, c] = nodes;
  expect(await tryRemoval(net, a, "c")).toBe("node_name_taken");
  expect(await tryRemoval(net, a, "a")).toBe("node_name_taken");
  await net.halt(c);
  expect(await keepTrying(net, a, "c")).toEqual(["node_name_taken", "done"]);
  expect(b.config().voters).toMatchObject({ nodes: ["a", "b"], previous: ["a", "b", "c"] });
  expect(Object.keys(b.config().members)).toEqual(["a", "b"]);
  expect(await tryRemoval(net, b, "c")).toBe("done");

  const next = await net.join(b, "c", "c2");
  expect(await tryRemoval(net, a, "c")).toBe("node_name_taken");
  await net.until("it to vote", () => next.cluster.registers.status().active);
  expect(a.config().members["c"]).toMatchObject({ peer_id: "pc2", drained: false });
  await net.stop();
});

test("a request that is overtaken by the replacement does not remove the new member", async () => {
  const { net, nodes } = await form("b", "c");
  const [a, b, c] = nodes;
  await net.halt(c);
  await net.line.run(20_000);
  let proceed = (): void => undefined;
  const late = a.cluster.removeDownMember("c", async () => {
    await new Promise<void>((resolve) => (proceed = resolve));
    return { at: "2027-01-01T00:00:00.000Z" };
  });
  await net.line.run(3_000);
  expect(await tryRemoval(net, b, "c")).toBe("done");
  await net.halt(await net.join(b, "c", "c2"));
  await net.until("the new member to be dead", () => !a.cluster.liveness.isUp("c"));
  proceed();
  await net.run(late);
  expect(a.config().members["c"]?.peer_id).toBe("pc2");
  await net.stop();
});

test.each([
  ["only the asked member is cut off from it", ["pa>pc", "pc>pa"]],
  ["it can send but not receive", ["pa>pc", "pb>pc"]],
])("a member stays if %s", async (_what, cuts) => {
  const { net, nodes } = await form("b", "c");
  for (const cut of cuts) net.cut.add(cut);
  expect(await keepTrying(net, nodes[0], "c")).toEqual(["node_name_taken"]);
  await net.stop();
});

test("time without a majority does not count, and a voter that has just started is no witness", async () => {
  const { net, nodes } = await form("b", "c");
  const [a, b, c] = nodes;
  await net.halt(b);
  await net.halt(c);
  await net.line.run(60_000);
  expect(a.cluster.downMs("c")).toBe(0);
  await expect(a.cluster.removeDownMember("c")).rejects.toThrow(/leave --force.*token` on a/);
  const again = await net.again(b);
  await net.line.run(2_000);
  expect(a.cluster.downMs("c")).toBeLessThan(3_000);
  await net.line.run(20_000);
  await net.halt(again);
  await net.again(b);
  expect(a.cluster.downMs("c")).toBeGreaterThan(15_000);
  expect(await keepTrying(net, a, "c")).toEqual(["node_name_taken", "done"]);
  await net.stop();
});

test("a voter that was away finds the new member, and no acknowledged change is lost", async () => {
  const { net, nodes } = await form("b", "c", "d", "e");
  const [a, b, c, d, e] = nodes;
  net.down.add("pd").add("pb");
  const session = { node_id: "a", incarnation: 7, beat: 0, term_ms: 1_000, ended: true };
  await net.run(a.cluster.registers.update("session", "x", () => session));
  net.reconnect("pb");
  await net.halt(e);
  await net.line.run(15_000);
  expect((await keepTrying(net, b, "e")).at(-1)).toBe("done");
  const next = await net.join(c, "e", "e2");
  expect(d.cluster.liveness.isUp("e")).toBe(false);

  net.reconnect("pd");
  await net.until("d to know", () => d.config().members["e"]?.peer_id === "pe2");
  expect(d.cluster.downMs("e")).toBe(0);
  await net.until("five voters", () => b.config().voters.nodes.length === 5);
  const votes = ({ cluster: { registers } }: Member) =>
    registers.status().active && registers.status().number === b.config().voters.number;
  await net.until("them to vote", () => [b, d, next].every(votes));
  await net.halt(a);
  await net.halt(c);
  expect((await net.run(d.cluster.registers.read("session", "x")))?.value).toEqual(session);
  await net.stop();
});

test("a report is recorded with the removal, and ends after a week", async () => {
  const { net, nodes } = await form("b", "c");
  const [a, b, c] = nodes;
  await net.halt(c);
  const at = new Date(a.clock.now()).toISOString();
  const items = Array.from({ length: 600 }, (_, id) => ({ kind: "sandbox", id: `sb-${id}` }));
  const loss: LossReport = { node_id: "c", at, cause: "replaced", counts: { sandbox: 600 }, items };
  await keepTrying(net, a, "c", async () => ({ at, loss }));
  expect(b.config().losses).toEqual([{ ...loss, items: items.slice(0, 500) }]);
  for (const { clock } of [a, b]) clock.skewMs = 7 * 24 * 3_600_000;
  await net.until("the report to end", () => b.config().losses?.length === 0);
  await net.stop();
});

test("only a member that was removed for its absence may return, once it is emptied", async () => {
  const { net, nodes } = await form("b", "c");
  const [a, b, c] = nodes;
  await net.run(a.cluster.admission.setDrained("c", true));
  const removeAbsent = async () => {
    net.down.add("pc");
    const at = new Date(a.clock.now()).toISOString();
    await keepTrying(net, a, "c", async () => ({ at, mayReturn: true }));
    net.reconnect("pc");
  };
  const { admission } = c.cluster;
  await removeAbsent();
  await expect(net.run(admission.hello("pb"))).rejects.toMatchObject({
    meta: { removal: "absent" },
  });
  expect((await net.run(admission.requestReturn("pb", false))).value?.members["c"]).toBeUndefined();
  await net.run(admission.requestReturn("pb", true));
  expect(b.config().members["c"]).toMatchObject({ peer_id: "pc", drained: true });
  expect(b.config()).toMatchObject({ removed: {}, absent: {} });

  await removeAbsent();
  await net.join(a, "c", "c2");
  await net.line.run(1_000);
  await expect(net.run(admission.hello("pb"))).rejects.toThrow("a new member has its name");
  await expect(net.run(admission.requestReturn("pb", true))).rejects.toMatchObject({
    code: "node_removed",
  });
  await net.stop();
});
