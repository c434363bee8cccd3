/** Tests the limits of tokens, projects and secrets on a node without a cluster. */
import { expect, it } from "vitest";
import { createAccessTokens } from "../../../../../src/daemon/control/access/access-tokens.ts";
import type { WithName } from "../../../../../src/daemon/control/access/name-turns.ts";
import { createProjects } from "../../../../../src/daemon/control/access/projects.ts";
import { Reservations } from "../../../../../src/daemon/control/limits/reservations.ts";
import { createSecretService } from "../../../../../src/daemon/control/secrets/secret-service.ts";
import {
  CLUSTER,
  LIMITS,
  errorText,
  toCarrier,
  toCarrierId,
  type Entry,
} from "../../../../../src/domain/index.ts";
import { createMembers } from "../../../../../src/gossip/members/members.ts";
import { realRandom } from "../../../../support/http-app.ts";
import { memoryCatalog, memoryRecords } from "../../../../support/records.ts";
import { realClock, recordedLog } from "../../../../support/storage.ts";

const me = { requestId: "r", actor: "socket" };
const withName: WithName = (_kind, _name, work) => work();
const FREE = 3;

async function openNode() {
  const catalog = await memoryCatalog();
  const deps = { catalog, records: memoryRecords(catalog), clock: realClock, random: realRandom };
  const { withinLimit } = new Reservations({
    ...deps,
    members: createMembers(catalog, "a"),
    transport: { handle: () => undefined } as never,
    catchUp: () => Promise.resolve(),
  });
  const shared = { ...deps, withName, withinLimit, log: recordedLog() };
  const projects = createProjects({ ...shared, nodes: { all: () => [] } as never });
  const secretKeys = { encrypt: async () => ({ key_id: "0".repeat(64), data: "" }) } as never;
  const secrets = createSecretService({ ...shared, secretKeys, secretUsers: {} as never });
  /** Stores other records, until only a few places are free. */
  const fill = (limit: number, toEntry: (id: string) => Pick<Entry, "kind" | "id" | "value">) =>
    catalog.merge(
      Array.from({ length: limit - FREE - 1 }, (_, at) => ({
        ...toEntry(`other-${at}`),
        owner: CLUSTER,
        version: 1,
      })),
    );
  return {
    ...deps,
    fill,
    projects,
    secrets,
    tokens: createAccessTokens({ ...shared, projects, hasTokenFile: false }),
  };
}

async function expectExact(create: (name: string) => Promise<unknown>, refusal: string) {
  const requests = Array.from({ length: 12 }, (_, at) =>
    create(`new-${at}`).then(() => "made", errorText),
  );
  const results = await Promise.all(requests);
  expect(results.filter((result) => result === "made")).toHaveLength(FREE);
  expect(new Set(results)).toEqual(new Set(["made", refusal]));
}

it("simultaneous requests fill the limit of tokens, to which only active tokens count", async () => {
  const { records, fill, tokens } = await openNode();
  const first = records.get("token", (await tokens.create({ role: "read" }, me)).token_id)!;
  await fill(LIMITS.accessTokens, (id) => ({
    kind: "cluster",
    id: toCarrierId("token", id),
    value: toCarrier("token", id, { ...first, token_id: id, name: id }),
  }));
  const now = new Date().toISOString();
  await records.update("token", "expired", () => ({ ...first, expires_at: now }));
  await records.update("token", "revoked", () => ({ ...first, revoked_at: now }));
  const refusal = "the cluster may have 10000 active access tokens; it has 10000";
  await expectExact((name) => tokens.create({ role: "read", name }, me), refusal);
});

it("simultaneous requests fill the limit of projects, to which deleted ones do not count", async () => {
  const { records, fill, projects } = await openNode();
  const first = await projects.create({ name: "first" }, me);
  await fill(LIMITS.projects, (name) => ({
    kind: "cluster",
    id: toCarrierId("project", name),
    value: toCarrier("project", name, { project: { ...first, name } }),
  }));
  await records.update("project", "deleted", () => ({}));
  await expectExact(
    (name) => projects.create({ name }, me),
    "the cluster may have 10000 projects; it has 10000",
  );
});

it("simultaneous requests fill the limit of secrets, and one that fails takes no place", async () => {
  const { records, fill, secrets } = await openNode();
  const create = (name: string) =>
    secrets.create({ name, value: "value", hosts: ["api.example"] }, me);
  await create("first");
  const first = records.get("secret", "first")!;
  await fill(LIMITS.secrets, (name) => ({ kind: "secret", id: name, value: { ...first, name } }));
  const failing = Array.from({ length: FREE }, () => create("first").catch(errorText));
  await expectExact(create, "the operator may have 1000 secrets; it has 1000");
  expect(await failing[0]).toBe("secret first already exists");
});
