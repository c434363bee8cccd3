/** Three real daemons on loopback with the template `web`, and projects with limits. */
import { randomBytes } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import type { QuotaStatus, SandboxInfo } from "../../src/domain/index.ts";
import { addCustomer, callsWith, type Call } from "../support/customers.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";

const NAMES = ["a", "b", "c"];
export const ALL = [0, 1, 2];

/** Starts the daemons before the tests of a file, and removes them afterwards. */
export function useQuotaCluster() {
  const nodes: TestDaemon[] = [];
  const dir = mkdtempSync(join(tmpdir(), "tc-quotas-"));
  let adminToken: string;
  const admin: Call = (...request) => callsWith(nodes, adminToken)(...request);

  const image = (more: Row = {}) => ({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    container_overrides: { resources: { cpu: "2", mem: "256Mi" } },
    ...more,
  });

  async function makeImage(name: string): Promise<void> {
    const file = { path: "data", type: "file" as const, content: randomBytes(1_000_000) };
    await assembleOciLayout(join(dir, name), { layers: [{ entries: [file] }], tag: "demo" });
  }

  beforeAll(async () => {
    await makeImage("image");
    for (const name of NAMES) {
      const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
      nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...listen]));
    }
    await Promise.all(nodes.map((one) => one.start()));
    const first = nodes[0]!;
    const { body } = await first.request("POST", "/v1/cluster/join-tokens", { uses: 2 });
    await Promise.all(
      nodes
        .slice(1)
        .map((one) => one.request("POST", "/v1/cluster/join", { token: body["token"] })),
    );
    for (const node of nodes) {
      await waitFor("three healthy nodes", async () => {
        const all = await node.items("/v1/nodes").catch(() => []);
        return all.filter(({ healthy }) => healthy).length === 3;
      });
    }
    const job = await first.submit(image({ display_name: "web" }));
    for (const node of nodes)
      expect(await node.ended(job.job_id)).toMatchObject({ status: "READY" });
    await first.request("PUT", "/v1/templates/web/sharing", { shared: true });
    const made = await first.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
    adminToken = String(made.body["token"]);
  });
  afterAll(async () => {
    await Promise.all(nodes.map((one) => one.remove()));
    await rm(dir, { recursive: true, force: true });
  });

  async function customer(name: string, settings: Row) {
    const made = await addCustomer(nodes, admin, name, settings);
    const { call } = made;
    const start = (at: number, more: Row = {}) =>
      call(at, "POST", "/v1/sandboxes", { template_id: "web", node: "self", ...more });
    const run = async (at: number, more: Row = {}) => {
      const { status, body } = await start(at, more);
      expect(status, JSON.stringify(body)).toBe(201);
      const path = `/v1/sandboxes/${String(body["sandbox_id"])}`;
      return {
        id: String(body["sandbox_id"]),
        send: (action: string, request: Row = {}, method = "POST") =>
          call(at, method, `${path}/${action}`, request),
        remove: () => call(at, "DELETE", path),
        info: async () => (await call(at, "GET", `${path}?all=true`)).body as SandboxInfo,
      };
    };
    const status = async (at = 0) =>
      (await call(at, "GET", `/v1/projects/${name}/quota`)).body as QuotaStatus;
    return { ...made, start, run, status };
  }

  return { nodes, dir, admin, image, makeImage, customer };
}
