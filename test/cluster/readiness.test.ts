/** A node with a cluster secret is ready when a rolling update may go on to the next node. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { launch, openSecretSite, type SecretSite } from "../support/secret-site.ts";
import { cli } from "../support/web-cluster.ts";

let site: SecretSite;
let a: TestDaemon, b: TestDaemon, c: TestDaemon;

beforeAll(async () => {
  site = await openSecretSite(3);
  const make = (index: number) => site.make(index, site.settings(3));
  [a, b, c] = await Promise.all([make(0), make(1), make(2)]);
});
afterAll(() => site.remove());

const probe = async (node: TestDaemon, path = "/readyz") =>
  (await node.fetch(node.url, `${path}?verbose`)).text();
const untilProbe = (node: TestDaemon, text: string) =>
  waitFor(`/readyz to say "${text}"`, async () =>
    (await probe(node).catch(() => "")).includes(text),
  );
const untilReady = (...nodes: TestDaemon[]) =>
  Promise.all(nodes.map((node) => untilProbe(node, "\nok\n")));

/** A waiting node is alive and not ready, and says what it waits for. */
async function waitForPeers(): Promise<void> {
  await launch(a);
  await untilProbe(a, "nothing listens there");
  expect(await probe(a)).toMatch(/^\[-\]cluster waits for [^]*\nunavailable\n$/m);
  await Promise.all([launch(b), launch(c)]);
  await untilReady(a, b, c);
}

/** A restarted node is ready only when it has the changes, and can replace another's vote. */
async function restartMember(): Promise<void> {
  await c.stop();
  await cli(a, "project create missed");
  await c.start();
  await a.kill();
  // Unlike the request for one project, the list never asks other nodes.
  expect(await c.items("/v1/projects")).toMatchObject([{ name: "missed" }]);
  await cli(c, "project create later");
}

/** A node stays ready without a quorum, but does not become ready without one. */
async function loseQuorum(): Promise<void> {
  await c.kill();
  await waitFor(
    "the loss",
    async () => !((await b.get("/v1/cluster"))["quorum"] as Row)["available"],
  );
  expect(await probe(b)).toMatch(/\nok\n$/);
  await b.stop();
  await launch(b);
  expect(await probe(b)).toContain(
    "[-]cluster waits for a quorum: no connection to node-0, node-2",
  );
  await Promise.all([a.start(), c.start(), untilReady(b)]);
}

/** A node that has left is not ready, and stays alive during its restart. */
async function leaveCluster(): Promise<void> {
  const seen = new Set<string>();
  const watching = waitFor("the restart", async () => {
    const text = await probe(c, "/healthz").catch(() => "");
    seen.add(text.replace(/ lag \d+ ms/, ""));
    return seen.size > 1 && text.includes("event-loop") && (await probe(c)).includes("has left");
  });
  await cli(c, "cluster leave");
  await watching;
  expect(seen).toContain("[+]restart the daemon restarts: this node has left its cluster\nok\n");
  expect(await probe(c)).toContain("[-]cluster this node has left its cluster");
}

/** That node is ready again in a cluster that an operator founds with it. */
async function foundNewCluster(): Promise<void> {
  await cli(c, "cluster token");
  await untilReady(c);
}

it("a node is ready exactly when it serves its cluster", async () => {
  await waitForPeers();
  await restartMember();
  await loseQuorum();
  await leaveCluster();
  await foundNewCluster();
});
