/** A member stays away for over a day with its only copies, and returns to a changed cluster. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { ClusterView } from "../../src/domain/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { change, runs } from "../support/recovery.ts";
import { formed, launch, openSecretSite } from "../support/secret-site.ts";
import { scaled } from "../support/time-scale.ts";
import { WrongClock } from "../support/wrong-clock.ts";

const WAIT_MS = 120_000;

const site = await openSecretSite(4);
const clock = await WrongClock.make();
const make = (index: number) => site.make(index, site.settings(3), { env: clock.env });
const [a, b, absent, added] = await Promise.all([make(0), make(1), make(2), make(3)]);
let template_id: string;

const run = (node: TestDaemon, name: string) =>
  change(node, "POST", "/v1/sandboxes", { template_id, name, node: "self" });
const readView = async (node: TestDaemon) => (await node.get("/v1/cluster")) as ClusterView;
const findAbsent = async (node: TestDaemon) =>
  (await readView(node)).members.find(({ node_id }) => node_id === "node-2");
const listSandboxes = async (node: TestDaemon) =>
  (await node.items("/v1/sandboxes?cluster=true"))
    .map(({ name, node_id }) => `${String(name)}@${String(node_id)}`)
    .sort();

beforeAll(async () => {
  await Promise.all([a, b, absent].map((node) => launch(node)));
  await formed([a, b, absent]);
  template_id = await site.build(a);
}, scaled(120_000));
afterAll(async () => {
  await site.remove();
  await clock.remove();
});

it(
  "a suspended member keeps its names, and returns without what was deleted",
  { timeout: scaled(4 * WAIT_MS) },
  async () => {
    for (const name of ["kept", "deleted"]) await run(absent, name);
    await change(a, "POST", "/v1/networks", { name: "deleted" });
    await formed([a, b, absent]);
    await absent.kill();
    await waitFor("the outage's record", async () => (await findAbsent(a))?.down_since, WAIT_MS);
    await clock.jump("+25h");
    await waitFor("the suspension", async () => (await findAbsent(a))?.suspended_at, WAIT_MS);
    expect((await readView(a)).quorum.voters).not.toContain("node-2");

    // The new member has never met the suspended member.
    await added.start();
    await expect
      .poll(() => listSandboxes(added), { timeout: scaled(WAIT_MS) })
      .toEqual(["deleted@node-2", "kept@node-2"]);
    const taken = await added.request("POST", "/v1/sandboxes", { template_id, name: "kept" });
    expect(taken).toMatchObject({ status: 409, body: { code: "sandbox_already_exists" } });
    await change(added, "DELETE", "/v1/sandboxes/deleted");
    await change(added, "DELETE", "/v1/networks/deleted");
    await run(b, "deleted");

    await launch(absent);
    await formed([a, b, absent, added], WAIT_MS);
    expect(await findAbsent(added)).not.toHaveProperty("suspended_at");
    await expect
      .poll(() => listSandboxes(absent), { timeout: scaled(WAIT_MS) })
      .toEqual(["deleted@node-1", "kept@node-2"]);
    expect(await added.get("/v1/sandboxes/kept")).toMatchObject({ status: "RUNNING" });
    expect(await absent.items("/v1/networks")).toEqual([]);
    expect((await readView(absent)).warnings).toEqual([]);
    await runs(absent, template_id);
  },
);
