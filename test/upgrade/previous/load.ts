/** Resolves and writes at every node that is in service, as clients behind a load balancer do. */
import { setTimeout as sleep } from "node:timers/promises";
import { waitFor, type TestDaemon } from "../../support/daemon.ts";
import { must } from "../fleet.ts";

export class Load {
  readonly failures: string[] = [];
  /** Tags whose creation was acknowledged. */
  readonly tags: string[] = [];
  readonly counts = { resolves: 0, writes: 0, postponed: 0 };
  readonly #template: string;
  readonly #stops = new Map<TestDaemon, () => Promise<unknown>>();

  constructor(template: string) {
    this.#template = template;
  }

  add(node: TestDaemon): void {
    let isOn = true;
    const repeat = async (pauseMs: number, work: () => Promise<void>) => {
      for (; isOn; await sleep(pauseMs)) {
        await work().catch((error: unknown) => this.failures.push(String(error)));
      }
    };
    const loops = [repeat(20, () => this.#resolve(node)), repeat(200, () => this.#write(node))];
    this.#stops.set(node, () => {
      isOn = false;
      return Promise.all(loops);
    });
  }

  /** Takes nodes out of service, and waits for their last responses. */
  async remove(nodes: readonly TestDaemon[]): Promise<void> {
    await Promise.all(nodes.map(async (node) => this.#stops.get(node)?.()));
  }

  /** Waits until some more writes are acknowledged. */
  async progress(): Promise<void> {
    const wanted = this.tags.length + 5;
    await waitFor("writes", () => this.tags.length >= wanted);
  }

  async #resolve(node: TestDaemon): Promise<void> {
    this.counts.resolves++;
    await must(node, "POST", "/v1/resolve", { template_id: this.#template });
  }

  async #write(node: TestDaemon): Promise<void> {
    const name = `load-${this.counts.writes++}`;
    const request = { template_id: this.#template };
    const { status, body } = await node.request("PUT", `/v1/tags/${name}`, request);
    if (status < 300) this.tags.push(name);
    // A node that has just started may not have reached the others yet.
    else if (body["code"] === "no_quorum") this.counts.postponed++;
    else throw new Error(`tag ${name}: ${JSON.stringify(body)}`);
  }
}
