/** Daemons on loopback that have equal settings for forming a cluster. */
import { randomBytes, randomInt } from "node:crypto";
import { once } from "node:events";
import { rename, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import type { ClusterState } from "./cluster.ts";
import { TestDaemon, waitFor, type Row, type Surroundings } from "./daemon.ts";
import { openSite } from "./recovery.ts";

const WAIT_MS = 45_000;

export const newSecret = (): string => randomBytes(32).toString("hex");

/** Replaces the file at once, so that no daemon reads a part of it. */
export async function writeSecret(path: string, text: string): Promise<string> {
  await writeFile(`${path}.new`, `${text}\n`, { mode: 0o600 });
  await rename(`${path}.new`, path);
  return path;
}

/** A waiting node is not ready, so this waits only until the daemon responds. */
export const launch = (node: TestDaemon, flags: readonly string[] = []) =>
  node.start({ flags, probe: "/healthz" });

/** Waits until the node says that it waits for something with that text, and returns all of it. */
export const waitsFor = (node: TestDaemon, text: string | RegExp): Promise<string> =>
  waitFor(
    `a node to wait for "${String(text)}"`,
    async () => {
      const view = await node.get("/v1/cluster").catch(() => undefined);
      const reason = view?.["waiting_for"];
      if (typeof reason !== "string") return undefined;
      return (typeof text === "string" ? reason.includes(text) : text.test(reason)) && reason;
    },
    WAIT_MS,
  );

/** Waits until these nodes, and no others, are a cluster with a quorum and agree. Returns its id. */
export const formed = (nodes: readonly TestDaemon[], timeoutMs = WAIT_MS): Promise<string> =>
  waitFor(
    `a cluster of ${nodes.length}`,
    async () => {
      const requested = Promise.all(nodes.map((node) => node.get("/v1/cluster")));
      const states = (await requested.catch(() => [])) as ClusterState[];
      const [first] = states;
      const isWhole = ({ members, quorum, state_hash }: ClusterState) =>
        members.length === nodes.length &&
        members.every(({ liveness, connected }) => liveness === "alive" && connected === true) &&
        quorum.available &&
        !quorum.changing &&
        quorum.voters.length >= Math.min(3, nodes.length) &&
        state_hash === first?.state_hash;
      return first !== undefined && states.every(isWhole) && String(first["cluster_id"]);
    },
    timeoutMs,
  );

/** The ports lie below those that the system gives out, so they stay free until a node starts. */
export async function findFreePorts(count: number): Promise<number[]> {
  const ports = new Set<number>();
  while (ports.size < count) {
    const port = randomInt(20_000, 30_000);
    const server = createServer().listen(port, "127.0.0.1");
    const isFree = await once(server, "listening").then(Boolean, () => false);
    await new Promise((resolve) => server.close(resolve));
    if (isFree) ports.add(port);
  }
  return [...ports];
}

/** @param count the number of ports, one for each node */
export async function openSecretSite(count: number) {
  const site = await openSite();
  const secret = newSecret();
  const file = await writeSecret(join(site.dir, "secret"), secret);
  const ports = await findFreePorts(count);
  const nodes: TestDaemon[] = [];
  return {
    dir: site.dir,
    build: (node: TestDaemon, more?: Row) => site.build(node, more),
    registry: site.registry,
    secret,
    file,
    ports,
    /** The flags for a cluster of the first `expected` nodes. */
    settings(expected: number, { secretFile = file, host = "127.0.0.1" } = {}): string[] {
      const peers = ports.slice(0, expected).map((port) => `${host}:${port}`);
      const flags = ["--cluster-secret-file", secretFile, "--peers", peers.join(",")];
      return [...flags, "--bootstrap-expect", String(expected)];
    },
    /** Creates the daemon `node-INDEX` with an empty disk, and does not start it. */
    async make(index: number, flags: readonly string[] = [], around: Surroundings = {}) {
      const own = ["--node-id", `node-${index}`, "--swarm-port", "0"];
      own.push("--p2p-listen", `/ip4/127.0.0.1/tcp/${ports[index]}`);
      const node = await TestDaemon.make("rootfs", [...own, ...flags], around);
      nodes.push(node);
      return node;
    },
    async remove(): Promise<void> {
      await Promise.all(nodes.map((node) => node.remove()));
      await site.remove();
    },
  };
}

export type SecretSite = Awaited<ReturnType<typeof openSecretSite>>;
