/** Identity and key of a node, derived from its data folder at start and when it joins. */
import { access, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import {
  readClusterFile,
  writeClusterFile,
  type ClusterFile,
} from "../../src/daemon/control/cluster/cluster-file.ts";
import { realRandom } from "../../src/system/random.ts";
import { loadConfig } from "../../src/daemon/host/config.ts";
import { openMembership, type Membership } from "../../src/daemon/control/cluster/membership.ts";
import type { ClusterConfig, Entry } from "../../src/domain/index.ts";
import { realClock } from "../support/real-clock.ts";
import { recordedLog, templateEntry, withFolder } from "../support/storage.ts";

const open = (dir: string, node_id = "a") =>
  openMembership({
    config: loadConfig({ flags: { node_id, data_dir: dir }, environment: {}, hostname: "a" })
      .config,
    catalogDir: join(dir, "catalog"),
    log: recordedLog(),
    clock: realClock,
    random: realRandom,
  });

function createConfig(...names: string[]): Entry<"cluster"> {
  const members = names.map((node_id) => [
    node_id,
    { node_id, peer_id: `p${node_id}`, addresses: [], joined_at: "", drained: false },
  ]);
  const value: ClusterConfig = {
    cluster_id: "c1",
    created_at: "",
    removed: {},
    tokens: {},
    members: Object.fromEntries(members) as ClusterConfig["members"],
    voters: { number: 1, nodes: names, previous: [] },
  };
  return { owner: "@cluster", kind: "cluster", id: "config", version: 1, value };
}

/** Gives the folder's catalog the entries of a member, then opens it without cluster.json. */
async function readLeftovers(dir: string, config: Entry<"cluster">) {
  const { catalog } = await open(dir);
  await catalog.merge([config, templateEntry("t1", 1)], {
    local: [{ table: "register", key: "@voters", value: { activeIn: 1 } }],
  });
  await catalog.close();
  const { catalog: later, membership } = await open(dir);
  const rows = [];
  for await (const row of later.table("register").range()) rows.push(row);
  const left = {
    config: later.get("@cluster", "cluster", "config"),
    template: later.get("@cluster", "template", "t1")?.value?.template_id,
    rows,
  };
  await later.close();
  expect(membership.file).toBeUndefined();
  return left;
}

test.each([{ members: ["a"] }, { members: ["a", "b", "c"] }])(
  "without its cluster.json a node of $members goes on alone and keeps all records",
  ({ members }) =>
    withFolder(async (dir) => {
      const left = await readLeftovers(dir, createConfig(...members));
      expect(left).toEqual({ config: undefined, template: "t1", rows: [] });
    }),
);

test("a cluster.json that is restored later does not make the node its previous voter again", () =>
  withFolder(async (dir) => {
    const first = await open(dir);
    const file: ClusterFile = {
      format: 1,
      state: "member",
      cluster_id: "c1",
      preshared_key: "0".repeat(64),
      catalog_id: first.membership.catalogId,
    };
    await first.catalog.close();
    await readLeftovers(dir, createConfig("a", "b"));
    await writeClusterFile(dir, file);
    await expect(open(dir)).rejects.toMatchObject({
      code: "identity_copied",
      message: expect.stringContaining("move cluster.json out of the data folder") as string,
    });
    await rm(join(dir, "cluster.json"));
    const { catalog } = await open(dir);
    expect(catalog.get("@cluster", "template", "t1")?.value).toBeDefined();
    await catalog.close();
  }));

test("a node keeps its key for a cluster that may have admitted it without its knowledge", () =>
  withFolder(async (dir) => {
    const key = join(dir, "identity.key");
    const isThere = () =>
      access(key).then(
        () => true,
        () => false,
      );
    const first = await open(dir);
    await writeFile(key, "of another life");
    await first.membership.renewIdentity("c1");
    expect(await isThere()).toBe(false);
    await writeFile(key, "made for c1");
    await first.membership.renewIdentity("c1");
    expect(await isThere()).toBe(true);
    await first.catalog.close();
    const second = await open(dir);
    await second.membership.renewIdentity("c1");
    expect(await isThere()).toBe(true);
    await second.membership.renewIdentity("c2");
    expect(await isThere()).toBe(false);
    await second.catalog.close();
  }));

/** Opens the folder as a node of that name, and returns its key. */
async function readKey(dir: string, nodeId: string, before?: (its: Membership) => Promise<void>) {
  const { catalog, membership } = await open(dir, nodeId);
  try {
    await before?.(membership);
    return (await membership.signer()).key;
  } finally {
    await catalog.close();
  }
}

test("a node whose name is taken joins under another one, with another key", () =>
  withFolder(async (dir) => {
    const knock = (its: Membership) => its.renewIdentity("c1");
    const refused = await readKey(dir, "a", knock);
    expect(await readKey(dir, "a", knock)).toBe(refused);
    const next = await readKey(dir, "b", knock);
    expect(next).not.toBe(refused);
    expect(await readKey(dir, "b", knock)).toBe(next);
  }));

test("a lone node keeps its key when it is renamed; a member is refused", () =>
  withFolder(async (dir) => {
    const key = await readKey(dir, "a");
    expect(await readKey(dir, "b")).toBe(key);
    const { catalog, membership } = await open(dir, "b");
    const { catalogId: catalog_id } = membership;
    await catalog.close();
    const preshared_key = "0".repeat(64);
    const file = {
      format: 1,
      state: "member",
      cluster_id: "c1",
      preshared_key,
      catalog_id,
    } as const;
    await writeClusterFile(dir, file);
    expect(await readKey(dir, "b")).toBe(key);
    await expect(readKey(dir, "a")).rejects.toMatchObject({ code: "identity_copied" });
  }));

test.each([
  { entries: [], isMember: false },
  { entries: [createConfig("a")], isMember: true },
])("after a crash during the founding, the node is a member: $isMember", ({ entries, isMember }) =>
  withFolder(async (dir) => {
    const first = await open(dir);
    const file: ClusterFile = {
      format: 1,
      state: "member",
      cluster_id: "c1",
      preshared_key: "ab".repeat(32),
      catalog_id: first.membership.catalogId,
    };
    await writeClusterFile(dir, { ...file, founding: true });
    await first.catalog.merge([templateEntry("t1", 1), ...entries]);
    await first.catalog.close();
    const { catalog, membership } = await open(dir);
    const template = catalog.get("@cluster", "template", "t1");
    await catalog.close();
    expect(template?.value?.template_id).toBe("t1");
    expect(membership.file).toEqual(isMember ? file : undefined);
    expect(await readClusterFile(dir)).toEqual(membership.file);
  }),
);
