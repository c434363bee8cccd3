/** Nodes with one API token behind a load balancer that sends each request to the next node. */
import { mkdtemp, rename, rm, symlink, writeFile } from "node:fs/promises";
import { createServer, request, type IncomingMessage } from "node:http";
import { connect, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { waitFor, type TestDaemon } from "./daemon.ts";
import { cli } from "./web-cluster.ts";

/** E2B's clients accept only this form. */
export const API_TOKEN = `e2b_${"5".repeat(40)}`;

const ignore = (): void => undefined;

/** A file that changes as Kubernetes changes a secret: by a new link, and without a signal. */
export class SecretFile {
  readonly path: string;
  readonly #dir: string;
  #version = 0;

  private constructor(dir: string) {
    this.#dir = dir;
    this.path = join(dir, "secret");
  }

  static async create(text: string): Promise<SecretFile> {
    const file = new SecretFile(await mkdtemp(join(tmpdir(), "tc-secret-")));
    await file.replace(text);
    return file;
  }

  async replace(text: string): Promise<void> {
    const name = `version-${++this.#version}`;
    await writeFile(join(this.#dir, name), text);
    await symlink(name, `${this.path}.new`);
    await rename(`${this.path}.new`, this.path);
  }

  remove = (): Promise<void> => rm(this.#dir, { recursive: true });
}

/** Joins the running nodes through their sockets, which need no token. */
export async function joinAll(nodes: readonly [TestDaemon, ...TestDaemon[]]): Promise<void> {
  const [first, ...others] = nodes;
  const token = (await cli(first, `cluster token --uses ${others.length}`)).trim();
  await Promise.all(others.map((node) => cli(node, "cluster join", token)));
  for (const node of nodes) {
    await waitFor("all nodes to be healthy members", async () => {
      const members = await node.items("/v1/nodes").catch(() => []);
      return members.filter(({ healthy }) => healthy).length === nodes.length;
    });
  }
}

/** Leaves out the nodes that do not run, as health checks would. */
export async function startBalancer(nodes: readonly TestDaemon[]) {
  let turn = 0;
  const nextPort = (): number => {
    const running = nodes.filter(({ isRunning }) => isRunning);
    return Number(new URL(running[turn++ % running.length]!.url).port);
  };
  const server = createServer({ requestTimeout: 0 }, (incoming, outgoing) => {
    const { method, url: path, headers } = incoming;
    const to = { host: "127.0.0.1", port: nextPort(), agent: false };
    const sent = request({ ...to, method, path, headers }, (response) => {
      outgoing.writeHead(response.statusCode!, response.headers).flushHeaders();
      pipeline(response, outgoing, ignore);
    });
    sent.on("error", () => outgoing.destroy()).flushHeaders();
    incoming.pipe(sent);
    outgoing.once("close", () => sent.destroy());
  });
  server.on("upgrade", ({ method, url, headers }: IncomingMessage, client, head) => {
    const node = connect(nextPort(), "127.0.0.1");
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    node.write(`${method} ${url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    node.write(head);
    pipeline(client, node, client, ignore);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Makes the node at that index get the next request. */
    continueAt: (index: number): void => void (turn = index),
    close(): void {
      server.close();
      server.closeAllConnections();
    },
  };
}

export type Balancer = Awaited<ReturnType<typeof startBalancer>>;
