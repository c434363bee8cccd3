/** Two or more daemons on this host that run real guests, as one cluster. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { guestDaemon } from "./guest-daemon.ts";
import { guestAssets } from "./guest.ts";
import { waitFor, type Row, type Surroundings, type TestDaemon } from "./daemon.ts";

const LOOPBACK = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];

export class GuestPair {
  readonly nodes: readonly TestDaemon[];
  readonly #dir: string;

  private constructor(nodes: readonly TestDaemon[], dir: string) {
    this.nodes = nodes;
    this.#dir = dir;
  }

  /** @param options flags and surroundings of each node, by its index */
  static async make(
    options: (index: number) => Surroundings & { flags?: readonly string[] } = () => ({}),
    count = 2,
  ): Promise<GuestPair> {
    await guestAssets();
    const dir = await mkdtemp(join(tmpdir(), "tc-pair-"));
    const nodes = await Promise.all(
      Array.from({ length: count }, (_, index) => {
        const { flags = [], ...around } = options(index);
        return guestDaemon([...LOOPBACK, "--node-id", GuestPair.nodeId(index), ...flags], around);
      }),
    );
    const pair = new GuestPair(nodes, dir);
    await Promise.all(nodes.map((node) => node.start()));
    for (const node of nodes.slice(1)) {
      const { body } = await pair.node(0).request("POST", "/v1/cluster/join-tokens", {});
      const joined = await node.request("POST", "/v1/cluster/join", { token: body["token"] });
      if (joined.status >= 300) throw new Error(`no pair: ${JSON.stringify(joined.body)}`);
    }
    for (const node of nodes) await pair.#isWhole(node);
    return pair;
  }

  static nodeId(index: number): string {
    return `pair-${index}`;
  }

  node(index: number): TestDaemon {
    const node = this.nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  /** Makes a template of the demo's image. @param nodes indexes of those that get it */
  async template(name: string, nodes: readonly number[] = [0, 1]): Promise<string> {
    const { reference } = await assembleDemoImage(join(this.#dir, name), { text: name });
    const job = await this.node(0).submit({
      source_image_ref: reference,
      writable_layer_size: "64Mi",
      exposed_ports: [8080],
      display_name: name,
      distribution_scope: nodes.map((index) => GuestPair.nodeId(index)),
      container_overrides: { resources: { cpu: "1000m", mem: "128Mi" }, probe: { port: 8080 } },
    });
    const { status, template_id, error_message } = await this.node(0).ended(job.job_id);
    if (status !== "READY") throw new Error(`no template: ${error_message}`);
    await waitFor("the template at the other node", async () => {
      const found = await this.node(1).request("GET", `/v1/templates/${template_id}`);
      const replicas = (found.body["replicas"] ?? []) as Row[];
      return replicas.filter((one) => one["status"] === "READY").length === nodes.length;
    });
    return template_id;
  }

  async remove(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.remove()));
    await rm(this.#dir, { recursive: true, force: true });
  }

  #isWhole(node: TestDaemon): Promise<unknown> {
    return waitFor("the pair", async () => {
      const state = await node.get("/v1/cluster").catch(() => undefined);
      const members = (state?.["members"] ?? []) as Row[];
      return members.filter((one) => one["liveness"] === "alive").length === this.nodes.length;
    });
  }
}
