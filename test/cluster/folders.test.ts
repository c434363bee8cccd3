/** Data folders of members that are moved, restored or copied. */
import { cp, mkdtemp, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";

const WAIT_MS = 90_000;
const ALL = [0, 1, 2];
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.make(3);
  await cluster.until(0, "3 voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
});
afterAll(() => cluster.remove());

const node = (index: number) => cluster.node(index);

/** Marks the folder as one from another machine, or from a release that records no location. */
async function comesFromElsewhere(folder: string): Promise<void> {
  const path = join(folder, "identity.key");
  const { machine, folder: _at, ...stored } = JSON.parse(await readFile(path, "utf8")) as Row;
  expect(machine).not.toBe("");
  await writeFile(path, JSON.stringify({ ...stored, host_mark: "another" }));
}

/** Expects that the node votes: with another one down, no change is possible without it. */
async function expectVote(index: number): Promise<void> {
  const [requested, down] = ALL.filter((one) => one !== index) as [number, number];
  await node(down).stop();
  await waitFor("a change that needs its vote", async () => {
    const { status } = await node(requested).request("POST", "/v1/cluster/join-tokens", {});
    return status === 201;
  });
  await node(down).start();
  await cluster.inSync(ALL, WAIT_MS);
}

describe("a member's data folder", () => {
  it("can be moved on its host", async () => {
    await node(2).stop();
    cluster.nodes[2] = await node(2).moved();
    await node(2).start();
    await node(2).says("folder was moved; it continues as the same node");
    await cluster.inSync(ALL, WAIT_MS);
    await expectVote(2);
  });

  it("can be restored on another host: the other members confirm that no other daemon runs with it", async () => {
    await node(2).stop();
    await comesFromElsewhere(node(2).dataDir);
    await node(2).start();
    await waitFor("a member to answer", () =>
      node(2).output.includes("no other daemon uses this node's identity"),
    );
    await expectVote(2);
    const stored = await readFile(join(node(2).dataDir, "identity.key"), "utf8");
    expect(JSON.parse(stored)).toMatchObject({ folder: node(2).dataDir });
  });

  it("is refused on another host while its node runs, which continues", async () => {
    const folder = await mkdtemp(join(tmpdir(), "tc-clone-"));
    await node(0).stop();
    for (const name of ["catalog", "identity.key", "cluster.json"]) {
      await cp(join(node(0).dataDir, name), join(folder, name), { recursive: true });
    }
    await comesFromElsewhere(folder);
    await node(0).start();
    await cluster.inSync(ALL, WAIT_MS);
    const clone = await cluster.clone(0, folder, folder);
    try {
      await clone.start().catch(() => undefined);
      expect(await clone.exited).toBe(78);
      await clone.says("another daemon runs with this node's identity");
      expect(clone.output).not.toContain("its data folder was moved");
      expect((await node(0).request("GET", "/readyz")).status).toBe(200);
    } finally {
      await clone.remove();
      await rm(folder, { recursive: true, force: true });
    }
  });

  it("is refused if it was copied from another node, with instructions", async () => {
    const copy = await TestDaemon.make("rootfs", ["--node-id", TestCluster.nodeId(1)]);
    try {
      await node(1).stop();
      await cp(node(1).dataDir, copy.dataDir, {
        recursive: true,
        filter: (path) => !path.endsWith(".sock") && !path.endsWith("daemon.json"),
      });
      await node(1).start();
      await expect(copy.start()).rejects.toThrow(/is a copy: process \d+ runs with it/);
      await copy.says("with all its records and snapshots");
      await cluster.inSync(ALL, WAIT_MS);
    } finally {
      await copy.remove();
    }
  });

  it("keeps its keys unreadable for other users", async () => {
    for (const name of ["identity.key", "cluster.json"]) {
      const path = join(node(0).dataDir, name);
      expect((await stat(path)).mode & 0o777).toBe(0o600);
    }
    const file = await readFile(join(node(0).dataDir, "cluster.json"), "utf8");
    expect(JSON.parse(file)).toMatchObject({ state: "member" });
  });

  it("keeps its records without cluster.json, and joins again as the log suggests", async () => {
    await cluster.inSync(ALL, WAIT_MS);
    await node(1).stop();
    const file = join(node(1).dataDir, "cluster.json");
    await rename(file, `${file}.old`);
    await node(1).start();
    expect((await cluster.state(1)).clustered).toBe(false);
    await node(1).says("this node starts alone, with all its records");
    await node(1).says("templatecenter cluster remove node-1");
    expect((await node(0).cli(["cluster", "remove", "node-1"])).code).toBe(0);
    const token = await cluster.token(0);
    expect(await node(1).cli(["cluster", "join", token])).toMatchObject({ code: 0 });
    await cluster.until(1, "it to be a member", ({ clustered }) => clustered, WAIT_MS);
    await cluster.inSync(ALL, WAIT_MS);
    await cluster.until(0, "3 voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
  });
});
