/** Opens the three data folders of 799d1cc9. The tests share the cluster, and start no guest. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { projectOnto, readReleased, releasedLists, unpackReleased } from "../support/released.ts";
import { WrongClock } from "../support/wrong-clock.ts";
import { PrivateLoopback } from "./private-loopback.ts";
import { PROJECT_TOKENS } from "./three-tokens.ts";

/** The daemons' clocks continue from the time of the data, so that nothing in it ever expires. */
const RESTARTED_AT = Date.parse("2026-12-27T08:45:00Z");
const accounts = readReleased("799d1cc9", "accounts") as Record<
  "quotas" | "usage" | "audit_heads",
  Row[]
>;

let dir = "";
let clock: WrongClock;
let loopback: PrivateLoopback;
let a: TestDaemon;
const nodes: TestDaemon[] = [];

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  const seconds = Math.round((RESTARTED_AT - Date.now()) / 1_000);
  clock = await WrongClock.make(`${seconds < 0 ? "" : "+"}${seconds}`);
  loopback = await PrivateLoopback.create();
  await unpackReleased("799d1cc9", "three", dir);
  const env = { ...clock.env, FAKETIME_NO_CACHE: "0" };
  for (const [at, name] of ["a", "b", "c"].entries()) {
    const flags = [
      "--node-id",
      name,
      "--p2p-listen",
      `/ip4/127.0.0.1/tcp/${24_011 + at}`,
      "--swarm-port",
      "off",
    ];
    nodes.push(
      await guestDaemon(flags, { dataDir: join(dir, name), namespace: loopback.namespace, env }),
    );
  }
  a = nodes[0]!;
  await Promise.all(nodes.map((node) => node.start()));
});

afterAll(async () => {
  await Promise.all(nodes.map((node) => node.kill()));
  await Promise.all(nodes.map((node) => node.remove()));
  await Promise.all([loopback.remove(), clock.remove(), rm(dir, { recursive: true, force: true })]);
});

it("forms the cluster again, with three voters that agree", async () => {
  const members = nodes.map(() => ({ voter: true, liveness: "alive", in_sync: true }));
  for (const node of nodes) {
    await expect
      .poll(() => node.get("/v1/cluster"))
      .toMatchObject({ quorum: { available: true }, members });
  }
});

it.each(Object.entries(releasedLists("799d1cc9", "three")))(
  "lists %s with every field",
  async (path, then) => {
    await expect.poll(async () => projectOnto(then, await a.items(`/v1/${path}`))).toEqual(then);
    const now = await a.items(`/v1/${path}`);
    expect(now.filter(({ state }) => state !== "revoked")).toHaveLength(then.length);
  },
);

it.each(accounts.quotas)("has the quota of $project, and what counts against it", async (then) => {
  // The space of sandboxes is measured on the disk, where their memory is left out.
  const { sandboxes: _measured, ...disk } = then["disk"] as Row;
  const now = await a.get(`/v1/projects/${String(then["project"])}/quota`);
  expect(projectOnto({ ...then, disk }, now)).toEqual({ ...then, disk });
});

it.each(accounts.usage)("has the usage of the project $project", async (then) => {
  const all = await a.items("/v1/usage?since=2026-12-01");
  const now = all.find(({ project }) => project === then["project"]);
  // Paused sandboxes go on using their disks, and the operator's sleeping sandbox uses time.
  const growing = ["disk_mib_seconds", ...(then["project"] === "" ? ["sandbox_seconds"] : [])];
  for (const [field, amount] of Object.entries(then)) {
    if (typeof amount !== "number") continue;
    if (growing.includes(field)) expect(now?.[field], field).toBeGreaterThanOrEqual(amount);
    else expect(now?.[field], field).toBeCloseTo(amount);
  }
});

it("has intact audit trails with their last rows", async () => {
  expect(await a.get("/v1/audit/verification")).toMatchObject({ intact: true });
  for (const head of accounts.audit_heads) {
    const rows = await a.items(`/v1/audit?node=${String(head["node_id"])}&limit=200`);
    expect(rows).toContainEqual(expect.objectContaining(head));
  }
});

it("accepts each token within its role, project and templates", async () => {
  const { ops, acmeCi, acmeSdk, zetaCi, revoked } = PROJECT_TOKENS;
  const send = (path: string, token?: string, body?: Row) =>
    loopback.request(body ? "POST" : "GET", `${nodes[2]!.url}/v1/${path}`, token, body);
  const list = async (path: string, token: string, field: string) =>
    (JSON.parse((await send(path, token)).body) as { items: Row[] }).items
      .map((row) => row[field])
      .sort();
  const responses = await Promise.all(
    [ops, acmeCi, revoked, undefined].map((one) => send("tokens", one)),
  );
  expect(responses.map(({ status }) => status)).toEqual([200, 403, 401, 401]);
  // The fork has no name.
  expect(await list("sandboxes?cluster=true", acmeCi, "name")).toEqual([
    "durable",
    "origin",
    "twice",
    undefined,
  ]);
  // Projects had sandboxes of `web`, and only the operator had used `lazy`.
  await expect.poll(() => list("templates", zetaCi, "display_name")).toEqual(["common", "web"]);
  expect((await send("sandboxes", acmeSdk, { template_id: "private" })).status).toBe(403);
});

it("lists the template that no project had used, until the operator decides", async () => {
  const readSharing = async () =>
    (await a.cli(["doctor"])).stdout.split("\n").find((line) => /^warn +sharing /.test(line));
  const log = () => nodes.map(({ output }) => output).join("");
  await expect.poll(log).toMatch(/"name":"lazy".*tpl share|tpl share.*"name":"lazy"/);
  expect(await readSharing()).toMatch(/had used them: lazy \(tpl-\w+\)$/);
  expect(await a.cli(["tpl", "unshare", "lazy"])).toMatchObject({ code: 0 });
  expect(await readSharing()).toBeUndefined();
});
