/** Real daemons on loopback, without guests, from which nodes leave with `cluster leave --move`. */
import { mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import type { ClusterView, SandboxInfo } from "../../src/domain/index.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { assembleOciLayout } from "../support/oci-image.ts";
import { scaled } from "../support/time-scale.ts";

export async function send(node: TestDaemon, method: string, path: string, body?: Row) {
  const response = await node.request(method, path, body);
  expect(response.status, `${path}: ${JSON.stringify(response.body)}`).toBeLessThan(300);
  return response.body;
}

export const readView = async (node: TestDaemon) => (await node.get("/v1/cluster")) as ClusterView;

/** Returns each sandbox's status and node, such as `PAUSED on a`, by its name. */
export async function locateSandboxes(node: TestDaemon): Promise<Record<string, string>> {
  const all = (await node.items("/v1/sandboxes?cluster=true&limit=1000")) as SandboxInfo[];
  return Object.fromEntries(all.map((one) => [one.name ?? "", `${one.status} on ${one.node_id}`]));
}

export const leave = (node: TestDaemon, timeoutMs = scaled(90_000)) =>
  node.cli(["cluster", "leave", "--move", "--timeout", `${Math.round(timeoutMs)}ms`]);

/** Kills the daemon as soon as the command has returned, like a host that is switched off. */
export async function leaveAndDie(node: TestDaemon): Promise<void> {
  const { code, stderr } = await leave(node);
  await node.kill();
  expect(code, stderr).toBe(0);
}

/** Waits until the node has exactly these members, and all of them vote. */
export function awaitMembers(node: TestDaemon, names: readonly string[]): Promise<unknown> {
  return waitFor(`the members ${names.join()}`, async () => {
    const view = await readView(node).catch(() => undefined);
    const voting = view?.members.filter(({ voter, liveness }) => voter && liveness === "alive");
    return view?.members.length === names.length && voting?.length === names.length;
  });
}

export const withCpus = (count: number): Row => ({
  container_overrides: { resources: { cpu: String(count), mem: "128Mi" } },
});

/** Starts a cluster that is removed when the test ends. */
export async function startCluster<const Names extends readonly string[]>(
  names: Names,
  flags: (name: string) => readonly string[] = () => [],
) {
  const dir = mkdtempSync(join(tmpdir(), "tc-scale-down-"));
  const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
  const nodes = await Promise.all(
    names.map((name) => TestDaemon.make("rootfs", ["--node-id", name, ...listen, ...flags(name)])),
  );
  onTestFinished(async () => {
    await Promise.all(nodes.map((one) => one.remove()));
    await rm(dir, { recursive: true, force: true });
  });
  await Promise.all(nodes.map((one) => one.start()));
  const [first, ...others] = nodes as [TestDaemon, ...TestDaemon[]];
  const { token } = await send(first, "POST", "/v1/cluster/join-tokens", { uses: others.length });
  for (const node of others) await send(node, "POST", "/v1/cluster/join", { token });
  for (const node of nodes) await awaitMembers(node, names);

  /** Makes a template whose image is gone afterwards, so that no node can build it again. */
  async function makeTemplate(name: string, more: Row = {}): Promise<void> {
    const entries = [{ path: "data", type: "file" as const, content: Buffer.from(name) }];
    await assembleOciLayout(join(dir, name), { layers: [{ entries }], tag: "demo" });
    const source_image_ref = `oci:${join(dir, name)}:demo`;
    const request = { source_image_ref, writable_layer_size: "16Mi", display_name: name, ...more };
    const { job_id } = await first.submit({ ...withCpus(1), ...request });
    for (const node of nodes) expect(await node.ended(job_id)).toMatchObject({ status: "READY" });
    await rm(join(dir, name), { recursive: true });
  }

  return { nodes: nodes as { [K in keyof Names]: TestDaemon }, makeTemplate };
}

export const run = (node: TestDaemon, name: string, more: Row = {}) =>
  send(node, "POST", "/v1/sandboxes", { template_id: "web", name, node: "self", ...more });
