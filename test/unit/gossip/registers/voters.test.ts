/** Tests the traffic when the voters change. All writes wait for it. */
import { expect, test } from "vitest";
import { CONFIG_ID } from "../../../../src/domain/index.ts";
import { createConfig, SimNode } from "../../../simulation/node.ts";
import { NO_FAULTS } from "../../../simulation/simulation.ts";
import { Network, World } from "../../../simulation/world.ts";

const NAMES = ["a", "b", "c", "d"];
const REGISTERS = 20;
const VALUE = "of-a-record";

// If each voter read every value from every previous voter, that would be 80 MB each with 10,000
// records.
test("a voter requests only values that it lacks, and each once", async () => {
  const world = new World(1, { ...NO_FAULTS, skewMs: 20 });
  const network = new Network(world);
  const config = createConfig(NAMES, NAMES.slice(0, 3));
  /** The number of values received in responses, by the requesting node. */
  const fetched = new Map<string, number>();
  const open = network.transport.bind(network);
  network.transport = (host) => {
    const transport = open(host);
    return {
      ...transport,
      request: async (to, protocol, body, options) => {
        const response = await transport.request(to, protocol, body, options);
        const { rows = [] } = JSON.parse(Buffer.from(response).toString()) as { rows?: unknown[] };
        const values = protocol === "register" ? JSON.stringify(rows).split(VALUE).length - 1 : 0;
        fetched.set(host.name, (fetched.get(host.name) ?? 0) + values);
        return response;
      },
    };
  };
  const nodes: SimNode[] = NAMES.map(
    (name) =>
      new SimNode(
        world,
        network,
        name,
        config,
        () => undefined,
        () => nodes,
      ),
  );
  for (const node of nodes) await node.start(() => undefined);
  const registers = nodes[0]?.incarnation?.registers;
  if (registers === undefined) throw new Error("the node did not start");
  const run = () => world.runUntil(world.now + 5_000, () => undefined);
  for (let index = 0; index < REGISTERS; index++) {
    const id = `r${index}`;
    void registers.update("leader", id, () => ({
      template_id: id,
      node_id: VALUE,
      incarnation: 1,
      epoch: 1,
      released: true,
      since: "",
    }));
  }
  await run();
  void registers.update("cluster", CONFIG_ID, (current) => {
    if (current === undefined) return undefined;
    const { nodes: previous } = current.voters;
    return { ...current, voters: { number: 2, nodes: NAMES, previous } };
  });
  await run();
  const active = nodes.map(({ incarnation: life }) => life?.registers.status());
  expect(active).toEqual(NAMES.map(() => ({ number: 2, active: true })));
  expect(Object.fromEntries(fetched)).toEqual({ a: 0, b: 0, c: 0, d: REGISTERS });
  const read = registers.read("leader", "r7");
  await run();
  expect((await read)?.value?.node_id).toBe(VALUE);
});
