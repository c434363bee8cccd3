/** Two nodes for E2B's clients: `b` is reached by its address, and `a` by a domain with TLS. */
import { afterAll, beforeAll, expect } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { e2bCli } from "../../support/e2b-cli.ts";
import { makeDomain, type TestDomain } from "../../support/e2b-domain.ts";
import { evaluateSdk } from "../../support/e2b-sdk.ts";
import { startMember, startWebDaemon } from "../../support/guest-daemon.ts";

export let domain: TestDomain;
export let nodes: Record<Mode, TestDaemon>;
export let template: string;

/** Registers this setup's hooks in the calling test file. */
export function useE2bPair(): void {
  beforeAll(async () => {
    domain = makeDomain();
    const secure = { env: domain.daemonEnv, ca: domain.ca };
    const { daemon, templateId } = await startWebDaemon([], secure);
    template = templateId;
    nodes = { domain: daemon, address: await startMember(daemon, NODE_IDS.address) };
  });
  afterAll(async () => {
    await Promise.all(Object.values(nodes).map((node) => node.remove()));
    domain.remove();
  });
}

const KEY = { E2B_API_KEY: `e2b_${"0".repeat(40)}` };
export const NODE_IDS = { address: "b", domain: "a" } as const;
export type Mode = keyof typeof NODE_IDS;

export const getPort = (mode: Mode) => new URL(nodes[mode].url).port;
function sdkEnvironment(mode: Mode): Record<string, string> {
  const { url } = nodes.address;
  return mode === "domain"
    ? { ...KEY, ...domain.env(getPort(mode)) }
    : { ...KEY, E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url };
}
export const sdk = (mode: Mode, body: string): Promise<unknown> =>
  evaluateSdk(`const { Sandbox } = sdk; ${body}`, { env: sdkEnvironment(mode) });

/** Starts sandboxes until the scheduler puts one on the mode's node. */
export async function create(mode: Mode): Promise<string> {
  const code = `return (await Sandbox.create("web", { timeoutMs: 600_000 })).sandboxId`;
  const node = nodes[mode];
  const elsewhere: string[] = [];
  for (;;) {
    const id = String(await sdk(mode, code));
    if ((await node.get(`/v1/sandboxes/${id}`))["node_id"] === NODE_IDS[mode]) {
      for (const other of elsewhere) await node.request("DELETE", `/v1/sandboxes/${other}`);
      return id;
    }
    // It stays for now, so that its node has the higher load.
    elsewhere.push(id);
  }
}

export type Cli = (...args: string[]) => Promise<string>;

/** Creates, lists and kills a sandbox with E2B's CLI. */
export async function withCliSandbox(
  mode: Mode,
  whileRunning?: (cli: Cli, id: string) => Promise<void>,
): Promise<void> {
  const cli = async (...args: string[]) => {
    const done = await e2bCli(args, sdkEnvironment(mode));
    expect(done.code, done.stdout + done.stderr).toBe(0);
    return done.stdout + done.stderr;
  };
  const id = (await cli("sandbox", "create", "web", "--detach")).trim().split("\n").at(-1) ?? "";
  expect(id).toMatch(/^sb-[0-9a-f]{24}$/);
  expect(await cli("sandbox", "list")).toContain(id);
  await whileRunning?.(cli, id);
  expect(await cli("sandbox", "kill", id)).toContain("killed");
}
