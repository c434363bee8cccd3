/** Tests access tokens over a catalog in memory. */
import { createHash } from "node:crypto";
import { beforeEach, describe, expect, it } from "vitest";
import {
  createAccessTokens,
  type AccessTokens,
} from "../../../../../src/daemon/control/access/access-tokens.ts";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  CLUSTER,
  LIMITS,
  listRevocationWarnings,
  type Catalog,
} from "../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import { realRandom } from "../../../../support/http-app.ts";
import { withoutLimit, memoryRecords } from "../../../../support/records.ts";
import { manualClock, memoryDatabase, recordedLog } from "../../../../support/storage.ts";

const me = { requestId: "r", actor: "socket" };
const sha256 = (text: string) => createHash("sha256").update(text).digest("hex");
const log = recordedLog();
let clock: ReturnType<typeof manualClock>;
let catalog: Catalog;
let records: Records;
let tokens: AccessTokens;

const open = async (hasTokenFile = false) => {
  const made = createAccessTokens({
    projects: { read: (name) => Promise.reject(new Error(name)) },
    hasTokenFile,
    withName: (_kind, _name, work) => work(),
    withinLimit: withoutLimit,
    catalog,
    records,
    clock,
    random: realRandom,
    log,
  });
  await made.load();
  return made;
};
beforeEach(async () => {
  clock = manualClock();
  const openDatabase = async () => memoryDatabase();
  catalog = await openCatalog({ dir: "unused", log, clock, openDatabase });
  records = memoryRecords(catalog);
  tokens = await open();
});

describe("an access token", () => {
  it("is found by its hash, and stored without its secret", async () => {
    const made = await tokens.create({ role: "write", name: "ci" }, me);
    expect(made.token).toMatch(/^tct_[0-9a-f]{40}$/);
    expect(tokens.find(sha256(made.token))).toMatchObject({ name: "ci", role: "write" });
    expect(JSON.stringify([...catalog.list("cluster")])).not.toContain(made.token);
    expect(JSON.stringify(tokens.list())).not.toContain(sha256(made.token));
  });

  it("has E2B's form on request", async () => {
    const made = await tokens.create({ role: "use", e2b: true }, me);
    expect(made.token).toMatch(/^e2b_[0-9a-f]+$/);
    expect(made.templates).toEqual(["*"]);
  });

  it("is listed as expired or revoked, and its name is free then", async () => {
    await tokens.create({ role: "read", name: "a", ttl_seconds: 60 }, me);
    const again = { role: "read", name: "a" } as const;
    await expect(tokens.create(again, me)).rejects.toMatchObject({
      code: "access_token_name_taken",
    });
    await expect(tokens.create({ ...again, name: "api" }, me)).rejects.toThrow(
      "api is the name of the token of api_token_file",
    );
    clock.time += 60_000;
    expect(tokens.list().items[0]?.state).toBe("expired");
    await tokens.create(again, me);
    await tokens.revoke("a", me);
    expect(tokens.list().items.map(({ state }) => state)).toEqual(["revoked", "expired"]);
    await expect(tokens.revoke("b", me)).rejects.toThrow('"b" not found');
  });

  it("has the time of its last use, which is written once an hour", async () => {
    const { token } = await tokens.create({ role: "read" }, me);
    const use = async () => {
      tokens.used(tokens.find(sha256(token))!);
      await new Promise((resolve) => setImmediate(resolve));
    };
    const version = () => [...catalog.list("cluster")][0]?.version;
    await use();
    await expect.poll(version).toBe(2);
    await use();
    expect(version()).toBe(2);
    expect(tokens.list().items[0]?.last_used_at).toBeDefined();
    clock.time += LIMITS.tokenUseNotedMs;
    while (clock.timers.length > 0) clock.fire();
    await use();
    await expect.poll(version).toBe(3);
  });
});

describe("tokens are required", () => {
  it("from the first one until a reset, also when all have ended or are forgotten", async () => {
    expect(tokens.isRequired()).toBe(false);
    const first = await tokens.create({ role: "read", name: "a" }, me);
    expect(first.note).toContain("this is the first token");
    expect((await tokens.create({ role: "read" }, me)).note).toBeUndefined();
    await tokens.revoke("a", me);
    expect(tokens.isRequired()).toBe(true);
    // A node that leaves its cluster loses the records.
    const ids = [...catalog.list("cluster")].map(({ id }) => id);
    await catalog.purge(ids.map((id) => ({ owner: CLUSTER, kind: "cluster" as const, id })));
    const after = await open();
    expect([after.isRequired(), after.list().items]).toEqual([true, []]);
    await after.reset(me);
    expect([after.isRequired(), (await open()).isRequired()]).toEqual([false, false]);
  });

  it("and long ended ones are dropped only after another was made", async () => {
    await tokens.create({ role: "read", name: "old", ttl_seconds: 1 }, me);
    clock.time += LIMITS.deadAccessTokenKeptMs + 2_000;
    const seen: boolean[] = [];
    catalog.subscribe(() => seen.push(tokens.isRequired()));
    await tokens.create({ role: "read", name: "new" }, me);
    expect(tokens.list().items.map(({ name }) => name)).toEqual(["new"]);
    expect(seen).not.toContain(false);
  });
});

describe("the last admin token", () => {
  const warn = (name: string, actor = "socket") => {
    const list = tokens.list();
    return listRevocationWarnings(
      list,
      list.items.find((one) => one.name === name)!,
      actor,
    );
  };

  it.each([
    ["read", false, true],
    ["read", true, false],
    ["admin", false, false],
  ] as const)(
    "is missed by a first token of the role %s, with a file %s: %s",
    async (role, hasFile, isMissed) => {
      const { note } = await (await open(hasFile)).create({ role }, me);
      expect(note?.includes("no valid token has the role admin")).toBe(isMissed);
    },
  );

  it("is the one beside which all others have expired or were revoked", async () => {
    await tokens.create({ role: "admin", name: "root" }, me);
    await tokens.create({ role: "write", name: "ci" }, me);
    await tokens.create({ role: "admin", name: "brief", ttl_seconds: 60 }, me);
    await tokens.create({ role: "admin", name: "former" }, me);
    await tokens.revoke("former", me);
    expect(warn("root")).toEqual([]);
    clock.time += 60_000;
    expect(warn("root")).toEqual([expect.stringContaining("the last admin token")]);
    expect([warn("ci"), warn("brief")]).toEqual([[], []]);
  });

  it("is no loss beside api_token_file, except to its own holder", async () => {
    tokens = await open(true);
    await tokens.create({ role: "admin", name: "root" }, me);
    expect(warn("root")).toEqual([]);
    expect(warn("root", "token:root")).toEqual([expect.stringContaining("your own token")]);
  });
});
