/** A network of real guests, and the means to interrupt an operation between two of its members. */
import { expect } from "vitest";
import type { NetworkRecord, SandboxInfo } from "../../../src/domain/index.ts";
import { waitFor, type Row, type TestDaemon } from "../../support/daemon.ts";
import { cli } from "../../support/web-cluster.ts";

export async function startNetwork(node: TestDaemon, members: Record<string, Row>): Promise<void> {
  await node.request("POST", "/v1/networks", { name: "shop" });
  for (const [name, more] of Object.entries(members)) {
    const body = { template_id: "web", name, networks: [{ name: "shop" }], ...more };
    expect(await node.request("POST", "/v1/sandboxes", body)).toMatchObject({ status: 201 });
  }
}

export const listSandboxes = async (node: TestDaemon) =>
  (await node.items("/v1/sandboxes?cluster=true")) as SandboxInfo[];

export const listNetworks = async (node: TestDaemon) =>
  (await node.items("/v1/networks")) as NetworkRecord[];

/** Returns a text such as `copy RUNNING, one PAUSED`. */
export const readStates = async (node: TestDaemon): Promise<string> =>
  (await listSandboxes(node))
    .map(({ name = "copy", status }) => `${name} ${status}`)
    .sort()
    .join(", ");

export const awaitStates = (node: TestDaemon, wanted: string) =>
  waitFor(wanted, async () => (await readStates(node)) === wanted);

/** Resolves with the response's body, which is empty after a success or the node's death. */
export const send = (node: TestDaemon, operation: string, body?: Row): Promise<Row> =>
  node.request("POST", `/v1/networks/shop/${operation}`, body).then(
    (response) => response.body,
    () => ({}),
  );

/** Stops a member's VM, so that its part of an operation waits. @returns how to continue it */
export async function freeze(node: TestDaemon, name: string): Promise<() => void> {
  const pid = Number((await node.get(`/v1/sandboxes/${name}`))["pid"]);
  process.kill(pid, "SIGSTOP");
  return () => void process.kill(pid, "SIGCONT");
}

export async function expectPackets(node: TestDaemon, from: string, to: string): Promise<void> {
  const script = `until ping -c1 -W1 ${to} >/dev/null; do :; done; echo reached`;
  expect(await cli(node, `sandbox exec ${from} -- sh -c`, script)).toBe("reached\n");
}
