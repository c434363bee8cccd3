/** A host that was cloned with its data folder: only members can tell it from the original. */
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";

let folder: string;
let cluster: TestCluster;
let original: TestDaemon;
let clone: TestDaemon;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "tc-clone-"));
  cluster = await TestCluster.make(3);
  clone = await cluster.clone(0, folder);
  await cluster.until(0, "three voters", ({ quorum }) => quorum.voters.length === 3);
  original = cluster.node(0);
  await original.stop();
  for (const name of ["catalog", "identity.key", "cluster.json"]) {
    await cp(join(original.dataDir, name), join(folder, name), { recursive: true });
  }
  await original.start();
  await cluster.inSync();
});

afterEach(async () => {
  await clone.remove();
  await cluster.remove();
  await rm(folder, { recursive: true, force: true });
});

it("learns that another daemon has its identity, and exits", async () => {
  // The clone may exit before it is ready.
  await clone.start().catch(() => undefined);

  await clone.says("this daemon must stop", 90_000);
  expect(await clone.exited).toBe(78);
  await clone.says("another daemon runs with this node's identity");
  await waitFor("a member to log it", () =>
    cluster.nodes.some(({ output }) =>
      output.includes("two daemons run with the identity of node-0"),
    ),
  );
  expect((await original.request("GET", "/readyz")).status).toBe(200);
});
