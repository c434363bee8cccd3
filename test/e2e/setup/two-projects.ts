/** Two daemons without guests, with the template `web` and the projects `own` and `other`. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { addCustomer, callsWith, type Call } from "../../support/customers.ts";
import { TestDaemon, waitFor } from "../../support/daemon.ts";
import { tinyTemplate } from "../../support/webhook-receiver.ts";

export let nodes: TestDaemon[];
let dir: string;
export let admin: Call;
export let own: Call;
export let other: Call;

/** Registers this setup's hooks in the calling test file. */
export function useTwoProjects(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-e2b-events-"));
    nodes = [];
    for (const name of ["a", "b"]) {
      const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
      nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...listen]));
    }
    const [a, b] = nodes as [TestDaemon, TestDaemon];
    await Promise.all([a.start(), b.start()]);
    const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
    await b.request("POST", "/v1/cluster/join", { token: body["token"] });
    for (const node of nodes) {
      await waitFor("both nodes", async () => {
        const all = await node.items("/v1/nodes").catch(() => []);
        return all.filter(({ healthy }) => healthy).length === 2;
      });
    }
    const job = await a.submit({ ...(await tinyTemplate(dir)), display_name: "web" });
    for (const node of nodes) await node.ended(job.job_id);
    await a.request("PUT", "/v1/templates/web/sharing", { shared: true });
    const made = await a.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
    admin = callsWith(nodes, String(made.body["token"]));
    const settings = { private_addresses: ["127.0.0.1"] };
    own = (await addCustomer(nodes, admin, "own", settings)).call;
    other = (await addCustomer(nodes, admin, "other", settings)).call;
  });
  afterAll(async () => {
    await Promise.all(nodes.map((node) => node.remove()));
    await rm(dir, { recursive: true, force: true });
  });
}
