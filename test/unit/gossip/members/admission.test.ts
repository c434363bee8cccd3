import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { FEATURES, RECORD_LEVEL } from "../../../../src/domain/index.ts";
import type { Transport } from "../../../../src/gossip/index.ts";
import {
  decodeAdmission,
  encodeAdmission,
} from "../../../../src/gossip/members/admission-messages.ts";
import { createAdmission, requestSchema } from "../../../../src/gossip/members/admission.ts";
import { decodeJoinToken } from "../../../../src/gossip/members/join-token.ts";
import { hostDeps, Net, sharedRegisters } from "../../../support/fake-net-membership.ts";

const sha256Hex = (text: string) => createHash("sha256").update(text).digest("hex");

async function setUp(uses = 1) {
  const net = new Net();
  const { registers, config } = sharedRegisters();
  const host = (name: string) => {
    const deps = hostDeps(net, name, [name], config);
    const psk = () => "A".repeat(43);
    const voterCandidates = { probe: async () => () => [] };
    const fingerprints: string[] = [];
    const admission = createAdmission({
      ...deps,
      voterCandidates,
      registers,
      sha256Hex,
      bootId: name,
      psk,
      listFingerprints: () => fingerprints,
    });
    const self = { nodeId: name, peerId: `p${name}`, addresses: [] };
    return { ...deps, admission, self, fingerprints };
  };
  const first = host("a");
  await first.admission.bootstrap({ ...first.self, clusterId: "c1" });
  const { token, token_id } = await first.admission.createToken({ ttlSeconds: 60, uses });
  const run = async <T>(work: Promise<T>) => {
    const settled = work.then(
      (value) => ({ value }),
      (error: unknown) => ({ error }),
    );
    await net.line.run(100);
    return settled as Promise<{ value?: T; error?: { code: string } }>;
  };
  return { net, host, first, token, token_id, config, run };
}

test("only one of two joins with a single-use token succeeds, and it can be repeated", async () => {
  const { host, token, config, run } = await setUp();
  const [b, c] = [host("b"), host("c")];
  const joins = [b.admission.join(token, b.self), c.admission.join(token, c.self)];
  const [won] = await Promise.all([run(joins[0]!), run(joins[1]!)]);
  expect(won?.value?.value?.members).toHaveProperty("b");
  await expect(joins[1]).rejects.toMatchObject({ code: "join_token_used" });
  expect((await run(b.admission.join(token, b.self))).error).toBeUndefined();
  expect(Object.keys(config()?.members ?? {})).toEqual(["a", "b"]);
});

test("names the reason: expired or revoked token, name taken, or clock skew", async () => {
  const { net, host, first, token, token_id, run } = await setUp(5);
  const b = host("b");
  const join = async (nodeId = "b") =>
    (await run(b.admission.join(token, { ...b.self, nodeId }))).error?.code;
  expect(await join("a")).toBe("node_name_taken");
  b.clock.skewMs = 3_600_000;
  expect(await join()).toBe("clock_skew");
  b.clock.skewMs = 0;
  await net.line.run(61_000);
  expect(await join()).toBe("join_token_expired");
  await first.admission.revokeToken(token_id);
  expect(await join()).toBe("join_token_revoked");
});

/** Makes the host's requests look like those of a release that has level 4. */
function sendAsLevel4({ transport }: { transport: Transport }, features: readonly string[]): void {
  const request = transport.request.bind(transport);
  transport.request = (to, protocol, bytes, options) => {
    const body = { ...decodeAdmission(requestSchema, bytes), record_level: 4, features };
    return request(to, protocol, encodeAdmission(body), options);
  };
}

test("a node of 0.4.0 cannot join, learns how to upgrade, and uses up no token", async () => {
  const { host, token, run } = await setUp();
  const [old, current] = [host("b"), host("c")];
  sendAsLevel4(old, ["handovers"]);
  expect((await run(old.admission.join(token, old.self))).error).toMatchObject({
    code: "cluster_mismatch",
    message: expect.stringMatching(/node b runs 0.4.0 or earlier.*0.5.0 first.*together/) as string,
  });
  expect((await run(current.admission.join(token, current.self))).error).toBeUndefined();
});

test("a node does not join through a member of 0.4.0", async () => {
  const { host, token, run } = await setUp();
  const b = host("b");
  b.transport.hasProtocol = async () => false;
  expect((await run(b.admission.join(token, b.self))).error).toMatchObject({
    code: "upgrade_incomplete",
    message: expect.stringContaining("the join token runs 0.4.0 or earlier") as string,
  });
});

test("a node of 0.5.0 joins only while another member still runs 0.5.0", async () => {
  const { host, first, token, run } = await setUp(2);
  const [member, late] = [host("b"), host("c")];
  await run(member.admission.join(token, member.self));
  sendAsLevel4(late, FEATURES);
  const value = { record_level: RECORD_LEVEL as number, features: FEATURES };
  Object.assign(first.catalog, { get: () => ({ value }) });
  Object.assign(first.members, { others: () => ["b"] });
  expect((await run(late.admission.join(token, late.self))).error).toMatchObject({
    code: "upgrade_incomplete",
    message: expect.stringContaining(
      "joining an upgraded cluster needs 0.6.0: upgrade c",
    ) as string,
  });
  value.record_level = 4;
  expect((await run(late.admission.join(token, late.self))).error).toBeUndefined();
});

test("a node that others cannot reach refuses to create a token, and says what to do", async () => {
  const { first } = await setUp();
  first.transport.addresses = () => [];
  await expect(first.admission.createToken({ ttlSeconds: 60, uses: 1 })).rejects.toMatchObject({
    code: "config_invalid",
    message: expect.stringContaining("p2p_announce") as string,
  });
});

test("a removed node learns of it at its next hello, and can rejoin with a token", async () => {
  const { host, first, token, config, run } = await setUp(2);
  const b = host("b");
  await run(b.admission.join(token, b.self));
  await first.admission.removeMember("b");
  expect((await run(b.admission.hello("pa"))).error?.code).toBe("node_removed");
  await run(b.admission.join(token, b.self));
  expect(config()?.removed).toEqual({});
});

test("compares records only for a valid token, and remembers the last 1,000 that were equal", async () => {
  const { host, first, token, token_id, config, run } = await setUp();
  const { admission } = host("b");
  const content = decodeJoinToken(token, sha256Hex);
  const compare = (records: string[], as = content) => run(admission.compareRecords(as, records));
  const many = Array.from({ length: 1_200 }, (_, index) => `r${index}`);
  first.fingerprints.push(...many);
  expect((await compare([...many, "own"])).value).toEqual({ current: many, former: [] });
  expect(config()?.known_records).toEqual(many.slice(200));
  first.fingerprints.length = 0;
  expect((await compare(["r0", "r200", "own"])).value).toEqual({ current: [], former: ["r200"] });

  const mistyped = { ...content, secret: "another" };
  expect((await compare(["r200"], mistyped)).error?.code).toBe("join_token_invalid");
  await first.admission.revokeToken(token_id);
  expect((await compare(["r200"])).error?.code).toBe("join_token_revoked");
});
