/** Whole daemons without faults, on a network that counts their messages. */
import type { RunSandboxRequest } from "../../src/domain/index.ts";
import type { Transport } from "../../src/gossip/index.ts";
import { DaemonNode, type DaemonIncarnation } from "./daemon/daemon-node.ts";
import { createConfig } from "./node.ts";
import { NO_FAULTS } from "./simulation.ts";
import { Network, World, settle, type Host } from "./world.ts";

export const CONTEXT = { requestId: "request", actor: "test" };

class CountingNetwork extends Network {
  /** Messages by topic or protocol: one for each receiver, and one for each response. */
  counts: Record<string, number> = {};
  bytes = 0;

  override transport(host: Host): Transport {
    const transport = super.transport(host);
    const count = (channel: string, body: Uint8Array): Uint8Array => {
      this.counts[channel] = (this.counts[channel] ?? 0) + 1;
      this.bytes += body.length;
      return body;
    };
    return {
      ...transport,
      subscribe: (topic, handler) =>
        transport.subscribe(topic, (from, body) => handler(from, count(topic, body))),
      request: async (to, protocol, body, options) => {
        return count(
          protocol,
          await transport.request(to, protocol, count(protocol, body), options),
        );
      },
    };
  }
}

export class CountedCluster {
  readonly world = new World(1, { ...NO_FAULTS, latencyMs: 1, skewMs: 50 });
  readonly network = new CountingNetwork(this.world);
  readonly nodes: DaemonNode[] = [];
  templateId = "";

  /** The cluster has one template, and the projects `free` and `limited`. */
  static async start(size: number): Promise<CountedCluster> {
    const cluster = new CountedCluster();
    const { world, network, nodes } = cluster;
    const names = Array.from({ length: size }, (_, index) => `n${index}`);
    const config = createConfig(names, names.slice(0, 7));
    const ignore = () => undefined;
    const fail = (what: string) => {
      throw new Error(what);
    };
    for (const name of names) {
      nodes.push(
        new DaemonNode(world, network, name, config, ignore, () => nodes, {
          sessionTerm: 8,
          artifactGraceMs: 600_000,
          jobDeadlineMs: 600_000,
          trouble: { effects: 0 },
          events: { fail, removesBytes: ignore, removesSnapshot: ignore },
          builds: new Set(),
        }),
      );
    }
    await cluster.finish(Promise.all(nodes.map((node) => node.start(ignore))));
    await cluster.pass(2_000);
    const { projects } = cluster.daemon(0).core.services;
    await cluster.finish(projects.create({ name: "free" }, CONTEXT));
    await cluster.finish(projects.create({ name: "limited", max_sandboxes: 10_000 }, CONTEXT));
    cluster.templateId = await cluster.createTemplate();
    return cluster;
  }

  daemon(index: number): DaemonIncarnation {
    return this.nodes[index]!.daemon!;
  }

  async createTemplate(): Promise<string> {
    const { core, state } = this.daemon(0);
    const request = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    const context = { ...CONTEXT, requestId: `template-${this.world.now}` };
    const job = await this.finish(core.services.templates.createFromImage(request, context));
    await this.until(() => state.records.get("job", job.job_id)?.status === "READY");
    return job.template_id;
  }

  /** Starts a sandbox on the node. */
  run(index: number, request: Partial<RunSandboxRequest> = {}, project?: string) {
    const caller = { actor: CONTEXT.actor, ...(project === undefined ? {} : { project }) };
    return this.daemon(index).core.services.sandboxes.run(
      { template_id: this.templateId, node: `n${index}`, ...request },
      { ...CONTEXT, caller: { ...caller, role: "admin" } },
    );
  }

  delete(index: number, sandboxId: string) {
    return this.daemon(index).core.services.sandboxes.delete(sandboxId, CONTEXT);
  }

  /** For work that runs while time passes. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.after(ms, resolve));
  }

  async pass(ms: number): Promise<void> {
    await settle();
    await this.world.runUntil(this.world.now + ms, () => undefined);
  }

  async until(isDone: () => boolean): Promise<void> {
    for (const end = this.world.now + 120_000; !isDone(); await this.pass(5)) {
      if (this.world.now > end) throw new Error(`timed out:\n${this.world.trace.join("\n")}`);
    }
  }

  /** Lets time pass until the work has ended. */
  async finish<T>(work: Promise<T>): Promise<T> {
    let hasEnded = false;
    void Promise.allSettled([work]).then(() => (hasEnded = true));
    await this.until(() => hasEnded);
    return work;
  }
}
