/** Requests to join that a cluster refuses. Both sides say why. */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import {
  decodeJoinToken,
  encodeJoinToken,
  type JoinToken,
} from "../../src/gossip/members/join-token.ts";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";

let cluster: TestCluster;
let other: TestCluster;
type Three = [number, number, number];
/** Nodes outside the cluster. Only the first ever joins, and the last has the name of a member. */
let loner: number, third: number, duplicate: number;
/** A token that expires while the other tests run. */
let shortLived: Created;

beforeAll(async () => {
  [cluster, other] = await Promise.all([TestCluster.make(2), TestCluster.make(1)]);
  shortLived = await make({ ttl_seconds: 10 });
  const flags = [[], [], ["--node-id", "node-0"]];
  [loner, third, duplicate] = (await Promise.all(
    flags.map((own) => cluster.addStandalone(own)),
  )) as Three;
});

afterAll(async () => {
  await Promise.all([cluster.remove(), other.remove()]);
});

const join_ = (token: string, index = third) =>
  cluster.node(index).request("POST", "/v1/cluster/join", { token });

interface Created {
  readonly token: string;
  readonly token_id: string;
  readonly expires_at: string;
}
const make = async (request: Row = {}, from = cluster): Promise<Created> => {
  const { status, body } = await from.node(0).request("POST", "/v1/cluster/join-tokens", request);
  expect(status).toBe(201);
  return body as unknown as Created;
};

/** Log lines of the members since `from` about refused nodes. */
const rejections = (code: string): string[] =>
  cluster.nodes
    .slice(0, 2)
    .flatMap((node) => node.output.split("\n"))
    .filter((line) => line.includes("was refused admission") && line.includes(code));

/**
 * Expects the code in the response to the joining node, and in the log of the member it contacted.
 */
async function expectRefused(token: string, code: string, index = third): Promise<void> {
  const { status, body } = await join_(token, index);
  expect(body).toMatchObject({ code, status });
  expect(status).toBeGreaterThanOrEqual(400);
  const name = TestCluster.nodeId(index);
  await waitFor(`a member to log ${code}`, () => rejections(code).length > 0);
  expect(rejections(code).join("\n")).toContain(name);
  expect((await cluster.node(index).get("/v1/cluster"))["clustered"]).toBe(false);
}

const sha256Hex = (text: string) => createHash("sha256").update(text).digest("hex");
const changed = (token: string, change: (content: JoinToken) => JoinToken): string =>
  encodeJoinToken(change(decodeJoinToken(token, sha256Hex)), sha256Hex);

describe("joining with an invalid token", () => {
  it("reports text that is not a token, and a token that is incomplete", async () => {
    expect(await join_("hello")).toMatchObject({
      status: 401,
      body: { code: "join_token_invalid" },
    });
    const { token } = await make();
    const cut = await join_(token.slice(0, -20));
    expect(cut).toMatchObject({ status: 401, body: { code: "join_token_invalid" } });
    const view = await cluster.node(third).cli(["cluster", "join", token.slice(0, -20)]);
    expect(view).toMatchObject({ code: 8 });
    expect(view.stderr).toContain("the join token is incomplete");
  });

  it("reports that the token belongs to another cluster", async () => {
    // The other cluster's node has the address of this one's, as after a host was reused.
    const { token } = await make({}, other);
    const refused = await join_(token);
    expect(refused).toMatchObject({ status: 409, body: { code: "cluster_mismatch" } });
    expect(String(refused.body["detail"])).toContain("another cluster");
    await waitFor("the node there to log it", () =>
      cluster.node(0).output.includes("another network key"),
    );
  });

  it("reports that a token was revoked, has expired, or never existed", async () => {
    const { token, token_id } = await make();
    const gone = await cluster.node(1).request("DELETE", `/v1/cluster/join-tokens/${token_id}`);
    expect(gone.status).toBe(204);
    await expectRefused(token, "join_token_revoked", third);
    const known = (await make()).token;
    const forged = changed(known, (content) => ({ ...content, secret: "x".repeat(32) }));
    await expectRefused(forged, "join_token_invalid", third);
    await waitFor("it to expire", () => Date.now() > Date.parse(shortLived.expires_at));
    await expectRefused(shortLived.token, "join_token_expired", third);
    const listed = await cluster.node(0).cli(["cluster", "tokens"]);
    expect(listed.stdout).toMatch(new RegExp(`${token_id} +REVOKED`));
    expect(listed.stdout).toMatch(new RegExp(`${shortLived.token_id} +EXPIRED`));
  });
});

/** A name that is in use is refused, and so is a token without uses left. */
async function useTokenUp(): Promise<void> {
  const { token } = await make();
  const { status, body } = await join_(token, duplicate);
  expect({ status, body }).toMatchObject({ status: 409, body: { code: "node_name_taken" } });
  expect(rejections("node_name_taken").join("\n")).toContain("the node name node-0 is taken");
  const view = await cluster.node(duplicate).cli(["cluster", "join", token]);
  expect(view.stderr).toContain("--node-id");
  expect((await join_(token, loner)).status).toBe(202);
  await cluster.until(loner, "it to be a member", (state) => state.clustered);
  await expectRefused(token, "join_token_used", third);
  expect(await join_(token, loner)).toMatchObject({
    status: 409,
    body: { code: "already_clustered" },
  });
}

/** A removed node is refused by the others, and can join again; both sides log it. */
async function removeAndRejoin(): Promise<void> {
  await cluster.inSync([0, 1, 2]);
  const name = TestCluster.nodeId(loner);
  const removed = await cluster.node(0).request("DELETE", `/v1/nodes/${name}`);
  expect(removed.status).toBe(204);
  await cluster.until(1, "the member to be gone", ({ members }) =>
    members.every((member) => member.node_id !== name),
  );
  const reported = await cluster.until(loner, "it to be told", ({ warnings }) =>
    warnings.some(({ code }) => code === "node_removed"),
  );
  expect(reported.quorum).toMatchObject({ available: false });
  expect(reported.quorum.note).toContain("cluster leave");
  await waitFor("the others to log what it still sends", () =>
    cluster.nodes.slice(0, 2).some(({ output }) => output.includes(`${name} was removed at`)),
  );
  const refused = await cluster.node(loner).request("POST", "/v1/templates/from-image", {
    source_image_ref: "oci:/nowhere:demo",
    writable_layer_size: "64Mi",
  });
  expect(refused.body["code"]).toMatch(/no_quorum|no_template_nodes/);
  const doctor = await cluster.node(loner).cli(["doctor"]);
  expect(doctor.code).toBe(1);
  expect(doctor.stdout).toContain("this node was removed");
  const left = await cluster.node(loner).request("POST", "/v1/cluster/leave");
  expect(left.status).toBeLessThan(300);
  await cluster.until(loner, "it to be alone", (state) => !state.clustered);
  await cluster.join(loner);
  await cluster.inSync([0, 1, 2]);
}

it("a node joins once with a token, and needs another token after its removal", async () => {
  await useTokenUp();
  await removeAndRejoin();
});
