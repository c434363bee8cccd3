import { afterEach, expect, test } from "vitest";
import { PeerWorld, addressBook, bytes, makeMembers, text, until } from "../../support/p2p.ts";

const world = new PeerWorld();
afterEach(() => world.end());
const SOON = { timeoutMs: 10_000 };

test("an unauthenticated peer can only join, and only while such peers are admitted", async () => {
  const member = await world.peer({ admitUnauthenticated: () => true });
  const nonMember = await world.peer();
  member.setMembers(addressBook([member]), new Map());
  member.handle("join", (_from, body) => Promise.resolve(body));
  member.handle("ask", (_from, body) => Promise.resolve(body));
  await nonMember.dial(member.addresses(), SOON);
  expect(text(await nonMember.request(member.peerId, "join", bytes("me too"), SOON))).toBe(
    "me too",
  );
  await expect(nonMember.request(member.peerId, "ask", bytes(""), SOON)).rejects.toMatchObject({
    code: "not_a_member",
  });
});

test("an unauthenticated peer is disconnected when none are admitted", async () => {
  const member = await world.peer();
  const nonMember = await world.peer();
  member.setMembers(addressBook([member]), new Map());
  await nonMember.dial(member.addresses(), { timeoutMs: 3_000 }).catch(() => undefined);
  await expect(
    nonMember.request(member.peerId, "join", bytes(""), { timeoutMs: 3_000 }),
  ).rejects.toMatchObject({ code: "peer_unreachable" });
  expect(member.connections()).toEqual([]);
});

test("a removed peer learns of its removal, and can request to join again", async () => {
  const member = await world.peer();
  const gone = await world.peer();
  member.handle("join", (_from, body) => Promise.resolve(body));
  member.setMembers(addressBook([member]), new Map([[gone.peerId, "removed by an operator"]]));
  await gone.dial(member.addresses(), SOON);
  await expect(gone.request(member.peerId, "ask", bytes(""), SOON)).rejects.toMatchObject({
    code: "node_removed",
    message: "removed by an operator",
  });
  expect(text(await gone.request(member.peerId, "join", bytes("again"), SOON))).toBe("again");
});

test("a removed member is disconnected, and its messages are ignored", async () => {
  const [one, two, three] = await world.cluster(3);
  if (one === undefined || two === undefined || three === undefined) throw new Error("three");
  const heard: string[] = [];
  one.subscribe("changes", (_from, body) => {
    heard.push(text(body));
    return "accept";
  });
  const addresses = addressBook([one, two]);
  one.setMembers(addresses, new Map([[three.peerId, "removed"]]));
  two.setMembers(addresses, new Map([[three.peerId, "removed"]]));
  await three.publish("changes", bytes("from outside"));
  await until(() => one.connections().length === 1);
  await two.publish("changes", bytes("from inside"));
  await until(() => heard.includes("from inside"));
  expect(heard).toEqual(["from inside"]);
});

test("a peer that is joining stays connected when another one is admitted", async () => {
  const member = await world.peer({ admitUnauthenticated: () => true });
  const [first, second] = [await world.peer(), await world.peer()];
  member.setMembers(addressBook([member]), new Map());
  let response: () => void = () => undefined;
  const held = new Promise<void>((resolve) => (response = resolve));
  let requested = 0;
  member.handle("join", async (_from, body) => {
    requested++;
    await held;
    return body;
  });
  await second.dial(member.addresses(), SOON);
  const joining = second.request(member.peerId, "join", bytes("me too"), SOON);
  const outcome = joining.then(text, (error: unknown) => String(error));
  await until(() => requested === 1);
  makeMembers([member, first]);
  await new Promise((resolve) => setTimeout(resolve, 2_000));
  response();
  expect(await outcome).toBe("me too");
});

test("a peer that becomes a member can send large requests on its open streams", async () => {
  const member = await world.peer({ admitUnauthenticated: () => true });
  const joiner = await world.peer();
  const third = await world.peer();
  member.handle("ask", (_from, body) => Promise.resolve(body));
  member.setMembers(addressBook([member, third]), new Map());
  await joiner.dial(member.addresses(), SOON);
  await expect(joiner.request(member.peerId, "ask", bytes(""), SOON)).rejects.toMatchObject({
    code: "not_a_member",
  });
  makeMembers([member, joiner, third]);
  const large = new Uint8Array(100 * 1024);
  expect((await joiner.request(member.peerId, "ask", large, SOON)).length).toBe(large.length);
});

test("at most sixteen unauthenticated peers are connected at once", async () => {
  const member = await world.peer({ admitUnauthenticated: () => true });
  member.setMembers(addressBook([member]), new Map());
  const nonMembers = await Promise.all(Array.from({ length: 20 }, () => world.peer()));
  for (const one of nonMembers) await one.dial(member.addresses(), SOON).catch(() => undefined);
  await until(() => member.connections().length >= 16);
  expect(member.connections().length).toBe(16);
});

test("both sides report it when a peer has another network key", async () => {
  const member = await world.peer({ admitUnauthenticated: () => true });
  const foreign = await world.peer({ presharedKey: "cd".repeat(32) });
  member.setMembers(addressBook([member]), new Map());
  await expect(foreign.dial(member.addresses(), SOON)).rejects.toMatchObject({
    code: "cluster_mismatch",
  });
  expect(foreign.counters()).toMatchObject({ "connection:foreign:outbound": 1 });
  expect(member.counters()).toMatchObject({ "connection:foreign:inbound": 1 });
  expect(member.connections()).toEqual([]);
});
