/** Runs a cluster on loopback whose nodes change between the released and the present version. */
import { cp, mkdtemp, readFile, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, inject } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildReleased, type Release } from "../../scripts/lib/released.mjs";
import { buildExecutable } from "../support/build.ts";
import type { ClusterState } from "../support/cluster.ts";
import { guestDir, runCli, TestDaemon, type Row } from "../support/daemon.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { Customer } from "../support/projects.ts";
import { freePort } from "../support/registry.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** The release that the nodes start with. */
    release: Release;
  }
}

export type Version = "released" | "present";
type Driver = "exec" | "qemu" | "rootfs";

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

/** Returns the folder with the release's guest files. The first call on a host fills it. */
async function releasedGuestDir(): Promise<string> {
  const main = await buildReleased(inject("release"));
  const dir = join(main, "../../../guest");
  expect(await runCli(main, ["guest", "install", "--dir", dir])).toMatchObject({ code: 0 });
  return dir;
}

export class Fleet {
  readonly nodes: TestDaemon[] = [];
  readonly dir: string;
  /** An administrator's token, once the cluster requires tokens. */
  token: string | undefined;
  /** The network namespace of the nodes that start from now on. */
  namespace: string | undefined;
  readonly #execDriver: string;

  private constructor(dir: string, execDriver: string) {
    this.#execDriver = execDriver;
    this.dir = dir;
  }

  static async make(): Promise<Fleet> {
    const dir = await mkdtemp(join(tmpdir(), "tc-upgrade-"));
    return new Fleet(dir, await referenceDriver(dir));
  }

  /** Starts a node that is not yet a member. */
  async start(driver: Driver, version: Version, moreFlags: string[] = []): Promise<TestDaemon> {
    const name = `n${this.nodes.length}`;
    // Nodes that all stop at once find each other again only at their former ports.
    const address = `/ip4/127.0.0.1/tcp/${await freePort()}`;
    const flags = ["--node-id", name, "--p2p-listen", address, "--swarm-port", "0", ...moreFlags];
    if (driver === "exec") flags.push("--exec-driver", this.#execDriver);
    if (driver === "qemu") flags.push("--guest-dir", join(this.dir, `${name}-guest`));
    const node = await TestDaemon.make(driver, flags, {
      main: join(this.dir, `${name}.js`),
      ...(this.namespace !== undefined && { namespace: this.namespace }),
    });
    this.nodes.push(node);
    if (driver === "qemu") await this.installGuest(node, version);
    await this.restart(node, version);
    return node;
  }

  /** Starts a node of the released version, and joins it to the first one. */
  async add(driver: Driver, moreFlags: string[] = []): Promise<TestDaemon> {
    const [first] = this.nodes;
    const node = await this.start(driver, "released", moreFlags);
    if (first === undefined) return node;
    const { token } = await must(first, "POST", "/v1/cluster/join-tokens", {});
    await must(node, "POST", "/v1/cluster/join", { token });
    await this.agree();
    return node;
  }

  /** Starts three voters of the released version. */
  async addVoters(driver: Driver = "exec"): Promise<[TestDaemon, TestDaemon, TestDaemon]> {
    const first = await this.add(driver);
    const others = [await this.add(driver), await this.add(driver)] as const;
    await expect.poll(() => first.get("/v1/cluster")).toHaveProperty("quorum.voters.length", 3);
    return [first, ...others];
  }

  /** Returns the path of the link to the `main.js` that the node runs. */
  mainPath(node: TestDaemon): string {
    return join(this.dir, `n${this.nodes.indexOf(node)}.js`);
  }

  /** Stops the node if it runs, and starts the version on its data. */
  async restart(node: TestDaemon, version: Version): Promise<void> {
    const main = await (version === "released"
      ? buildReleased(inject("release"))
      : buildExecutable());
    expect((await node.stop()).code).not.toBe("timeout");
    const link = this.mainPath(node);
    await rm(link, { force: true });
    await symlink(main, link);
    await node.start();
  }

  /** Stops all nodes, and only then starts them with the present version. */
  async upgradeTogether(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
    await Promise.all(this.nodes.map((node) => this.restart(node, "present")));
    await this.agree();
  }

  /** Gives the node the files that the version's `guest install` has written. */
  async installGuest(node: TestDaemon, version: Version): Promise<void> {
    const from = version === "released" ? await releasedGuestDir() : guestDir;
    const name = `n${this.nodes.indexOf(node)}`;
    const to = join(this.dir, `${name}-guest`);
    await rm(to, { recursive: true, force: true });
    await cp(from, to, { recursive: true });
    if (!node.isRunning) return;
    const { agent_version } = JSON.parse(await readFile(join(to, "guest.json"), "utf8")) as Row;
    await must(node, "POST", "/v1/compat/rescan", { node_ids: [name] });
    await expect.poll(() => node.get(`/v1/nodes/${name}`)).toMatchObject({ agent_version });
  }

  /** Waits until all nodes have the same catalog, see each other, and can vote. */
  async agree(): Promise<void> {
    const summarize = async () => {
      const requests = this.nodes.map((node) => this.#get(node, "/v1/cluster"));
      const states = (await Promise.all(requests)) as ClusterState[];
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

  /** Checks that each node considers every replica usable, whichever guest it was made with. */
  async expectCompatible(): Promise<void> {
    for (const node of this.nodes) {
      const statuses = async () => {
        const rows = (await this.#get(node, "/v1/compat"))["templates"] as { nodes: Row[] }[];
        const all = rows.flatMap(({ nodes }) => nodes.map((cell) => cell["compat_status"]));
        return new Set(all.filter((status) => status !== "MISSING"));
      };
      await expect.poll(statuses).toEqual(new Set(["OK"]));
    }
  }

  #get(node: TestDaemon, path: string): Promise<Row> {
    const { token } = this;
    return token === undefined ? node.get(path) : new Customer(node, token).json("GET", path);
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
