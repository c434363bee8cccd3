/** The project `acme` on nodes with real guests, and a server on the loopback for these guests. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { afterAll, beforeAll } from "vitest";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { realClock } from "../../../src/system/clock.ts";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { guestDaemon, joinMember, startWebDaemon } from "../../support/guest-daemon.ts";
import { Customer } from "../../support/projects.ts";

export const POLICY = {
  network: { deny_out: ["10.0.2.2"] },
  max_disk_bytes_per_s: 50 * 2 ** 20,
  max_disk_iops: 5_000,
};
export const LARGE_BYTES = 256 * 1_024;
const LIFTED = {
  network: null,
  max_disk_bytes_per_s: null,
  max_disk_iops: null,
  max_network_bytes_per_s: null,
};
const OPEN = ["--guest-network", "open"];

export let nodes: Record<string, TestDaemon>;
export let operator: Customer;
export let customer: Customer;
/** The paths that guests have requested. */
export let requested: string[];
let port: number;

/** Registers this setup's hooks in the calling test file. @param members the nodes besides `a` */
export function useRestrictedProject(members: readonly string[] = []): void {
  const server = createServer(({ url = "" }, response) => {
    requested.push(url);
    response.end(url === "/large" ? Buffer.alloc(LARGE_BYTES) : "ok");
  });
  beforeAll(async () => {
    requested = [];
    await once(server.listen(0, "127.0.0.1"), "listening");
    ({ port } = server.address() as AddressInfo);
    const { daemon: a } = await startWebDaemon(OPEN);
    nodes = { a };
    for (const id of members) {
      nodes[id] = await guestDaemon([
        ...OPEN,
        "--node-id",
        id,
        "--p2p-listen",
        "/ip4/127.0.0.1/tcp/0",
      ]);
      await joinMember(a, nodes[id], id);
    }
    operator = await Customer.operator(a);
    await operator.json("PUT", "/v1/templates/web/sharing", { shared: true });
    await operator.json("POST", "/v1/projects", { name: "acme" });
    customer = await operator.issue({ role: "write", project: "acme" });
  });
  afterAll(async () => {
    await Promise.all(Object.values(nodes).map((node) => node.remove()));
    server.close();
  });
}

export const toDownload = (path: string): string =>
  `busybox timeout 30 wget -q -O /dev/null http://10.0.2.2:${port}${path}`;

export const run = async (request: Row = {}, caller = customer): Promise<string> =>
  String(
    (await caller.json("POST", "/v1/sandboxes", { template_id: "web", ...request }))["sandbox_id"],
  );

export const readInfo = (id: string): Promise<Row> => operator.json("GET", `/v1/sandboxes/${id}`);

export const awaitPolicy = (id: string, policy: Row | undefined) =>
  waitFor(`the policy of ${id}`, async () => {
    const info = await readInfo(id).catch(() => undefined);
    return (
      info !== undefined &&
      info["unreachable"] === undefined &&
      isDeepStrictEqual(info["project_policy"], policy)
    );
  });

/** Replaces the whole policy, and waits until these sandboxes have the new policy. */
export async function setPolicy(policy: Row | undefined, ...ids: string[]): Promise<void> {
  const network = policy?.["network"] ? { ...(policy["network"] as Row), replace: true } : null;
  await operator.json("PUT", "/v1/projects/acme", { ...LIFTED, ...policy, network });
  for (const id of ids) await awaitPolicy(id, policy);
}

/** Lists the different throttles of a VM's drives, as `BYTES/REQUESTS`. */
export async function readThrottles(vmDir: string): Promise<string[]> {
  const qmp = await Qmp.open(join(vmDir, "qmp.sock"), realClock);
  const drives = (await qmp.execute("query-block").finally(() => qmp.close())) as {
    inserted: { bps: number; iops: number };
  }[];
  return [...new Set(drives.map(({ inserted }) => `${inserted.bps}/${inserted.iops}`))];
}

export const tryServer = (id: string): Promise<string> =>
  operator.shell(id, `${toDownload("/")} && printf reached || printf refused`);

/** Finds out what holds for a guest, without trusting the sandbox's view. */
export async function examine(id: string) {
  const output = await tryServer(id);
  const { dataDir } = nodes[String((await readInfo(id))["node_id"])]!;
  return { server: output, disks: await readThrottles(join(dataDir, "sandboxes", id)) };
}

export const FREE = { server: "reached", disks: ["0/0"] };
export const RESTRICTED = {
  server: "refused",
  disks: [`${POLICY.max_disk_bytes_per_s}/${POLICY.max_disk_iops}`],
};
