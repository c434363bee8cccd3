/** Tests many nodes that want one leadership, on a network where every round trip is slow. */
import { expect, test } from "vitest";
import { createConfig, SimNode } from "../../../simulation/node.ts";
import { NO_FAULTS } from "../../../simulation/simulation.ts";
import { Network, World } from "../../../simulation/world.ts";

const NODES = Array.from({ length: 12 }, (_, index) => `n${index}`);
const ID = "tpl-1";
const TERM_MS = 8_000;
/** The number of attempts that voters may refuse in total: a node that comes late tries once. */
const FEW = 10;

/**
 * Nodes with 400 ms between them that claim a leadership as workers do: at once, when it is free,
 * and after a failure.
 */
class Claims {
  readonly #world: World;
  readonly #nodes: SimNode[];
  /** The node named in each version of the leader's record. */
  readonly #claimed = new Map<number, string>();

  constructor(seed: number) {
    const slow = { latencyMs: 420, leastLatencyMs: 380, skewMs: 20 };
    this.#world = new World(seed, { ...NO_FAULTS, ...slow });
    const network = new Network(this.#world);
    const config = createConfig(NODES, NODES.slice(0, 5));
    this.#nodes = NODES.map((name) => {
      const peers = () => this.#nodes;
      const hear = this.#hear;
      const node = new SimNode(this.#world, network, name, config, hear, peers);
      node.termMs = TERM_MS;
      return node;
    });
  }

  async start(...names: readonly string[]): Promise<void> {
    for (const node of this.#nodes.filter(({ name }) => names.includes(name))) {
      await node.start((_, { elections }) => {
        const want = () => {
          elections.acquire(ID).catch(() => node.host.later(2_000, want));
        };
        elections.onOpportunity(want);
        node.host.later(0, want);
      });
    }
  }

  crash(name: string): void {
    this.#nodes.find((node) => node.name === name)?.crash();
  }

  run(milliseconds: number): Promise<void> {
    return this.#world.runUntil(this.#world.now + milliseconds, () => undefined);
  }

  /** Waits for a leader and returns its name. */
  async leader(): Promise<string> {
    const untilMs = this.#world.now + 8 * TERM_MS;
    for (;;) {
      await this.run(100);
      const leading = this.#nodes.find(
        ({ incarnation: life }) => life?.elections.findLeadership(ID) !== undefined,
      );
      if (leading !== undefined) return leading.name;
      if (this.#world.now > untilMs) throw new Error("nobody leads");
    }
  }

  /** The leaders so far, in order. */
  claimed(): string[] {
    return [...this.#claimed].sort(([one], [other]) => one - other).map(([, name]) => name);
  }

  /** The number of requests that voters have refused. */
  refused(): number {
    const served = this.#nodes.map(
      ({ incarnation: life }) => life?.registers.counts().served ?? {},
    );
    return served
      .flatMap((counts) => Object.entries(counts))
      .reduce((sum, [what, count]) => (what.endsWith(":refused") ? sum + count : sum), 0);
  }

  readonly #hear: ConstructorParameters<typeof SimNode>[4] = (_, { kind, id, version, value }) => {
    if (kind !== "leader" || id !== ID || value === undefined) return;
    this.#claimed.set(version, (value as { readonly node_id: string }).node_id);
  };
}

// Without turns, voters would refuse hundreds of attempts, and nobody would lead for minutes.
test.each([1, 2, 3])(
  "twelve nodes claim one after the other, however slow the network is (%i)",
  async (seed) => {
    const all = new Claims(seed);
    await all.start(...NODES);
    const first = await all.leader();
    await all.run(10_000);
    expect(all.claimed()).toEqual([first]);

    all.crash(first);
    const second = await all.leader();
    await all.run(10_000);
    expect(all.claimed()).toEqual([first, second]);

    // A leader that returns within its term keeps the leadership, so the first candidate gets no
    // turn.
    await all.start(first);
    await all.run(5_000);
    all.crash(second);
    await all.start(second);
    expect(await all.leader()).toBe(second);
    await all.run(10_000);
    expect(all.claimed()).toEqual([first, second, second]);
    expect(all.refused()).toBeLessThanOrEqual(FEW);
  },
);
