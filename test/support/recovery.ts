/**
 * Daemons on loopback that are lost and brought back by the commands of docs/operate/recovery.md.
 */
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import type { ClusterState } from "./cluster.ts";
import { TestDaemon, waitFor, type Row } from "./daemon.ts";
import { startLayoutRegistry } from "./layout-registry.ts";

const page = readFileSync(new URL("../../docs/operate/recovery.md", import.meta.url), "utf8");
const COMMANDS = [...page.matchAll(/^ *templatecenter ([^#\n]+)/gm)].map((line) => line[1]?.trim());

/**
 * Runs a command of the page, with `values` for its placeholders in capitals. Checks its exit code.
 */
export async function documented(
  node: TestDaemon,
  command: string,
  values: Record<string, string> = {},
  code = 0,
) {
  expect(COMMANDS).toContain(command);
  const done = await node.cli(command.split(" ").map((word) => values[word] ?? word));
  expect(done.code, `${command}: ${done.stdout}${done.stderr}`).toBe(code);
  return done;
}

/** Makes a change that must succeed, and returns the response. */
export async function change(node: TestDaemon, method: string, path: string, body?: Row) {
  const response = await node.request(method, path, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}

/** Waits until a sandbox of it runs on the node, and returns the sandbox's id. */
export async function runs(node: TestDaemon, template_id: string): Promise<string> {
  let last: Row = {};
  await waitFor(`a sandbox of ${template_id}`, async () => {
    const { status, body } = await node.request("POST", "/v1/sandboxes", {
      template_id,
      node: "self",
    });
    last = body;
    return status === 201;
  }).catch((cause: unknown) => Promise.reject(new Error(JSON.stringify(last), { cause })));
  return String(last["sandbox_id"]);
}

export async function freeze(node: TestDaemon, templateId: string): Promise<string> {
  const path = `/v1/sandboxes/${await runs(node, templateId)}/snapshots`;
  return String((await change(node, "POST", path, {}))["snapshot_id"]);
}

/** Waits until all nodes' views of the cluster fit. They may restart meanwhile. */
export const until = (
  nodes: readonly TestDaemon[],
  what: string,
  predicate: (state: ClusterState, first: ClusterState) => boolean,
) =>
  waitFor(what, async () => {
    const requested = Promise.all(nodes.map((node) => node.get("/v1/cluster")));
    const states = (await requested.catch(() => undefined)) as ClusterState[] | undefined;
    return states?.every((state) => predicate(state, states[0]!));
  });

/** Waits until these nodes are a whole cluster of voters, and agree. */
export const whole = (nodes: readonly TestDaemon[]) =>
  until(
    nodes,
    `a cluster of ${nodes.length}`,
    ({ members, quorum, state_hash }, first) =>
      members.filter(({ liveness }) => liveness === "alive").length === nodes.length &&
      quorum.voters.length === nodes.length &&
      quorum.available &&
      !quorum.changing &&
      state_hash === first.state_hash,
  );

/** Lets the newcomers join the members. */
export async function grow(members: readonly TestDaemon[], newcomers: readonly TestDaemon[]) {
  for (const node of newcomers) {
    const TOKEN = (await documented(members[0]!, "cluster token")).stdout;
    await documented(node, "cluster join TOKEN", { TOKEN });
  }
  await whole([...members, ...newcomers]);
}

/** Creates a registry with one image, and a folder for backups. */
export async function openSite() {
  const dir = await mkdtemp(join(tmpdir(), "tc-recovery-"));
  const file = { path: "data", type: "file" as const, content: randomBytes(200_000) };
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries: [file] }], tag: "demo" });
  const registry = await startLayoutRegistry(join(dir, "image"));
  const nodes: TestDaemon[] = [];
  return {
    dir,
    registry,
    async start(name: string, flags: readonly string[] = []): Promise<TestDaemon> {
      const own = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0", ...flags];
      const node = await TestDaemon.make("rootfs", own);
      nodes.push(node);
      await node.start();
      return node;
    },
    /** Builds a template, and returns its id. */
    async build(node: TestDaemon, more: Row = {}): Promise<string> {
      const source_image_ref = `${registry.host}/image:demo`;
      const { job_id } = await node.submit({
        source_image_ref,
        writable_layer_size: "16Mi",
        ...more,
      });
      const job = await node.ended(job_id);
      expect(job.status, job.error_message).toBe("READY");
      return job.template_id;
    },
    async remove(): Promise<void> {
      await Promise.all([registry.stop(), ...nodes.map((node) => node.remove())]);
      await rm(dir, { recursive: true, force: true });
    },
  };
}

export type Site = Awaited<ReturnType<typeof openSite>>;
