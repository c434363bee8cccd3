/** Runs a cluster on loopback whose nodes change between the released and the present version. */
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, inject } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildReleased, type Release } from "../../scripts/lib/released.mjs";
import { buildExecutable } from "../support/build.ts";
import type { ClusterState } from "../support/cluster.ts";
import { TestDaemon, type Row } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** The release that the nodes start with. */
    release: Release;
    isShort: boolean;
  }
}

export type Version = "released" | "present";

/** Returns the body of a successful response. @throws Error for any other response */
export async function must(node: TestDaemon, method: string, path: string, body?: unknown) {
  const response = await node.request(method, path, body);
  if (response.status < 300) return response.body;
  throw new Error(`${method} ${path}: ${response.status} ${JSON.stringify(response.body)}`);
}

/** Waits until the job is READY. @returns the id of its template */
export async function finished(node: TestDaemon, job: Row): Promise<string> {
  const ended = await node.ended(String(job["job_id"]));
  expect(ended).toMatchObject({ status: "READY", error_message: "" });
  return ended.template_id;
}

export class Fleet {
  readonly nodes: TestDaemon[] = [];
  readonly dir: string;
  readonly #links = new Map<TestDaemon, string>();

  private constructor(dir: string) {
    this.dir = dir;
  }

  static async make(): Promise<Fleet> {
    return new Fleet(await mkdtemp(join(tmpdir(), "tc-upgrade-")));
  }

  /** Starts a node of the released version, and joins it to the first one. */
  async add(driver: "exec" | "qemu", flags: readonly string[]): Promise<TestDaemon> {
    const name = `n${this.nodes.length}`;
    const main = join(this.dir, `${name}.js`);
    const own = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "0"];
    const node = await TestDaemon.make(driver, [...own, ...flags], { main });
    const [first] = this.nodes;
    this.nodes.push(node);
    this.#links.set(node, main);
    await this.restart(node, "released");
    if (first === undefined) return node;
    const { token } = await must(first, "POST", "/v1/cluster/join-tokens", {});
    await must(node, "POST", "/v1/cluster/join", { token });
    await this.agree();
    return node;
  }

  /** Starts three voters of the released version with the exec driver. */
  async addVoters(): Promise<[TestDaemon, TestDaemon, TestDaemon]> {
    const flags = ["--exec-driver", await referenceDriver(this.dir)];
    const first = await this.add("exec", flags);
    const others = [await this.add("exec", flags), await this.add("exec", flags)] as const;
    await expect.poll(() => first.get("/v1/cluster")).toHaveProperty("quorum.voters.length", 3);
    return [first, ...others];
  }

  /** Stops the node if it runs, and starts the version on its data. */
  async restart(node: TestDaemon, version: Version): Promise<void> {
    const main = await (version === "released"
      ? buildReleased(inject("release"))
      : buildExecutable());
    expect((await node.stop()).code).not.toBe("timeout");
    const link = this.#links.get(node)!;
    await rm(link, { force: true });
    await symlink(main, link);
    await node.start();
  }

  /** Waits until all nodes have the same catalog, see each other, and can vote. */
  async agree(): Promise<void> {
    const summarize = async () => {
      const requests = this.nodes.map((node) => node.get("/v1/cluster") as Promise<ClusterState>);
      const states = await Promise.all(requests);
      return states.map(({ state_hash, members, quorum, warnings }) => ({
        same: state_hash === states[0]?.state_hash,
        alive: members.filter(({ liveness }) => liveness === "alive").length,
        votes: quorum.available && !quorum.changing,
        warnings,
      }));
    };
    const healthy = { same: true, alive: this.nodes.length, votes: true, warnings: [] };
    await expect.poll(summarize).toEqual(this.nodes.map(() => healthy));
  }

  /** Returns the request for a template of a new image, which serves the text. */
  async request(text: string, probe: Row = { path: "/health" }) {
    const { reference } = await assembleDemoImage(join(this.dir, `image-${text}`), { text });
    return {
      source_image_ref: reference,
      writable_layer_size: "64Mi",
      exposed_ports: [8080],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, timeout_ms: 200_000, failure_threshold: 1_000, ...probe },
      },
    };
  }

  /** Lists the log lines about data that a node could not read. */
  complaints(): string[] {
    return this.nodes
      .flatMap(({ output }) => output.split("\n"))
      .filter((line) => /peer was refused|quarantin|set aside|a programming error/.test(line));
  }

  async remove(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.remove()));
    await rm(this.dir, { recursive: true, force: true });
  }
}
