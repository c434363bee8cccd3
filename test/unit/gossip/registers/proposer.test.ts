import { expect, test } from "vitest";
import { collectGarbage } from "../../../support/collect-garbage.ts";
import { AppError, LIMITS } from "../../../../src/domain/index.ts";
import { Proposer, type ProposerDeps } from "../../../../src/gossip/registers/proposer.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";

const voters = { number: 1, nodes: ["n0", "n1", "n2"], previous: [] };
const TIMEOUT_MS = 5_000;

type VoterResponse = ProposerDeps["request"];
const never: VoterResponse = () => new Promise(() => undefined);
const agrees: VoterResponse = async () => ({ ok: true });
const unreachable: VoterResponse = async () => {
  throw new AppError("peer_unreachable", "no such host");
};
const outbid: VoterResponse = async () => ({ ok: false, promised: [9, "n9"] });
const busy: VoterResponse = async () => undefined;

/** Updates one register at voters that respond as given in `answers`. */
async function update(responses: Record<string, VoterResponse>, isNew = false) {
  const net = new Net();
  const { clock, random } = hostDeps(net, "n0", voters.nodes);
  const proposer = new Proposer({
    isUp: () => true,
    nodeId: "n0",
    clock,
    random,
    voters: () => voters,
    votersIn: () => undefined,
    learn: async () => undefined,
    request: (voter, ...rest) => (responses[voter] ?? never)(voter, ...rest),
  });
  const untilMs = clock.monotonic() + TIMEOUT_MS;
  const result = proposer
    .update("template/one", () => ({ name: "one" }), { untilMs, isNew })
    .catch((error: unknown) => error);
  await net.line.run(2 * TIMEOUT_MS);
  return result;
}

test("two of three voters are enough", async () => {
  const decided = await update({ n0: agrees, n1: unreachable, n2: agrees });
  expect(decided).toMatchObject({ changed: true, value: { name: "one" } });
});

test("a new register is written without a prepare phase, unless that is refused", async () => {
  const steps: string[] = [];
  const noted =
    (response: VoterResponse): VoterResponse =>
    (voter, config, operation) => {
      steps.push(operation.a === undefined ? "prepare" : "accept");
      return response(voter, config, operation);
    };
  const all = (response: VoterResponse) => ({ n0: response, n1: response, n2: response });
  expect(await update(all(noted(agrees)), true)).toMatchObject({ value: { name: "one" } });
  expect(steps).toEqual(["accept", "accept", "accept"]);
  steps.length = 0;
  const notFirst: VoterResponse = async (_voter, _config, { a }) => ({ ok: a?.b[0] !== 1 });
  expect(await update(all(noted(notFirst)), true)).toMatchObject({ value: { name: "one" } });
  expect(steps.slice(3)).toEqual([...Array(3).fill("prepare"), ...Array(3).fill("accept")]);
});

test.each([
  ["are unreachable", unreachable],
  ["never answer", never],
])("no_quorum names the voters that %s", async (_, silent) => {
  const error = await update({ n0: agrees, n1: silent, n2: silent });
  expect(error).toMatchObject({
    code: "no_quorum",
    meta: { voters: voters.nodes, silent: ["n1", "n2"] },
  });
  expect((error as Error).message).toContain("no response from n1, n2");
});

test("a voter that responds but refuses is not listed as silent", async () => {
  const error = await update({ n0: agrees, n1: outbid, n2: unreachable });
  expect(error).toMatchObject({ code: "no_quorum", meta: { silent: ["n2"] } });
  const all = await update({ n0: agrees, n1: outbid, n2: busy });
  expect(all).toMatchObject({ code: "no_quorum", meta: { silent: [] } });
  expect((all as Error).message).not.toContain("no response");
});

test("a voter that stops responding during an update is named", async () => {
  let requested = 0;
  const dies: VoterResponse = async (...rest) =>
    ++requested > 2 ? unreachable(...rest) : outbid(...rest);
  const error = await update({ n0: agrees, n1: dies, n2: unreachable });
  expect(error).toMatchObject({ code: "no_quorum", meta: { silent: ["n1", "n2"] } });
});

// Otherwise the values of ten thousand updates would stay in memory for ever.
test("a written value is kept for as long as a promise is valid, and no longer", async () => {
  const net = new Net();
  const { clock, random } = hostDeps(net, "n0", voters.nodes);
  const proposer = new Proposer({
    isUp: () => true,
    nodeId: "n0",
    clock,
    random,
    voters: () => voters,
    votersIn: () => undefined,
    learn: async () => undefined,
    request: agrees,
  });
  const write = async (key: string) => {
    const value = { name: key };
    void proposer.update(key, () => value, { untilMs: clock.monotonic() + TIMEOUT_MS });
    await net.line.run(100);
    return new WeakRef(value);
  };
  const written = [await write("template/one"), await write("template/two")];
  await net.line.run(LIMITS.promiseKeptMs / 2);
  const later = await write("template/three");
  await net.line.run(LIMITS.promiseKeptMs / 2);
  await write("template/four");
  await collectGarbage();
  expect(written.map((value) => value.deref())).toEqual([undefined, undefined]);
  expect(later.deref()).toEqual({ name: "template/three" });
});

test("an update that one voter has refused is repeated without waiting for a dead voter", async () => {
  const net = new Net();
  const { clock, random } = hostDeps(net, "n0", voters.nodes);
  const refusals = [outbid];
  const proposer = new Proposer({
    isUp: (voter) => voter !== "n2",
    nodeId: "n0",
    clock,
    random,
    voters: () => voters,
    votersIn: () => undefined,
    learn: async () => undefined,
    request: (voter, ...rest) =>
      (voter === "n2" ? never : (refusals.pop() ?? agrees))(voter, ...rest),
  });
  const untilMs = clock.monotonic() + TIMEOUT_MS;
  const outcome = proposer.update("template/one", () => ({}), { untilMs }).catch(String);
  await net.line.run(2 * TIMEOUT_MS);
  expect(await outcome).toMatchObject({ changed: true });
});
