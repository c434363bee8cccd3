import { chmod, cp, mkdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { keepIdentity, openIdentity } from "../../../src/gossip/libp2p/identity.ts";
import { PeerWorld } from "../../support/p2p.ts";

const world = new PeerWorld();
afterEach(() => world.end());

const input = async () => ({ dataDir: await world.folder(), nodeId: "n1", hostMark: "here" });
const fileMode = async (dataDir: string) =>
  (await stat(join(dataDir, "identity.key"))).mode & 0o777;

test("the identity is created once, readable for the owner only, and stays the same", async () => {
  const where = await input();
  const made = await openIdentity(where);
  expect(await fileMode(where.dataDir)).toBe(0o600);
  expect((await openIdentity(where)).equals(made)).toBe(true);
  const stored = JSON.parse(await readFile(join(where.dataDir, "identity.key"), "utf8")) as object;
  expect(stored).toMatchObject({ version: 1, node_id: "n1", host_mark: "here" });
});

test("a wider file mode is narrowed again", async () => {
  const where = await input();
  await openIdentity(where);
  await chmod(join(where.dataDir, "identity.key"), 0o644);
  await openIdentity(where);
  expect(await fileMode(where.dataDir)).toBe(0o600);
});

test("another node's identity is refused, and the error says how to keep all data", async () => {
  const where = await input();
  await openIdentity(where);
  const rejection = await openIdentity({ ...where, nodeId: "n2" }).catch((error: unknown) => error);
  expect(rejection).toMatchObject({ code: "identity_copied" });
  expect(String(rejection)).toContain("belongs to node n1, but this node is n2");
  expect(String(rejection)).toContain("with all its records and snapshots");
});

/** A node's data folder, and a copy of it at another path of the same host. */
async function moved() {
  const [folder, dataDir] = [await world.folder(), await world.folder()];
  const from = { dataDir: folder, nodeId: "n1", hostMark: "old", machine: "m1", folder };
  const key = await openIdentity(from);
  await cp(join(folder, "identity.key"), join(dataDir, "identity.key"));
  const doubts: string[] = [];
  const onDoubt = () => void doubts.push("doubt");
  const to = { ...from, dataDir, folder: dataDir, hostMark: "new", onDoubt };
  const markFor = async () =>
    (JSON.parse(await readFile(join(dataDir, "identity.key"), "utf8")) as { host_mark: string })
      .host_mark;
  return { folder, to, key, doubts, markFor };
}

test("a folder that was moved on its host continues as the same node", async () => {
  const { folder, to, key, doubts, markFor } = await moved();
  const requested: string[] = [];
  const findDaemon = async (at: string) => void requested.push(at);
  expect((await openIdentity({ ...to, findDaemon })).equals(key)).toBe(true);
  expect(requested).toEqual([folder]);
  expect(doubts).toEqual([]);
  expect(await markFor()).toBe("new");
  // A restored folder at the old path no longer owns the key.
  await rm(folder, { recursive: true });
  expect((await openIdentity(to)).equals(key)).toBe(true);
  await mkdir(folder);
});

test("a copy is refused while the daemon of the other folder runs", async () => {
  const { folder, to, markFor } = await moved();
  const refused = openIdentity({ ...to, findDaemon: async () => "process 7" });
  await expect(refused).rejects.toMatchObject({
    code: "identity_copied",
    message: expect.stringContaining(`process 7 runs with it in ${folder}`) as string,
  });
  expect(await markFor()).toBe("old");
});

test("a folder from another host or an older release is left to the members' judgement", async () => {
  const { to, key, doubts, markFor } = await moved();
  const elsewhere = { ...to, machine: "m2" };
  expect((await openIdentity(elsewhere)).equals(key)).toBe(true);
  expect((await openIdentity(elsewhere)).equals(key)).toBe(true);
  expect(doubts).toEqual(["doubt", "doubt"]);
  expect(await markFor()).toBe("old");
  await keepIdentity(elsewhere);
  expect(await markFor()).toBe("new");
  expect((await openIdentity(elsewhere)).equals(key)).toBe(true);
  expect(doubts).toHaveLength(2);
});

test("a lone node may have been moved from anywhere", async () => {
  const { to, doubts, markFor } = await moved();
  await openIdentity({ ...to, machine: "", isStandalone: true });
  expect(doubts).toEqual([]);
  expect(await markFor()).toBe("new");
});

test("a damaged identity is refused and not replaced", async () => {
  const where = await input();
  await writeFile(join(where.dataDir, "identity.key"), "{}");
  await expect(openIdentity(where)).rejects.toMatchObject({ code: "config_invalid" });
  expect(await readFile(join(where.dataDir, "identity.key"), "utf8")).toBe("{}");
});
