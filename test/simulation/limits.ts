/** The scenario `limits`: simultaneous requests through all nodes fill a limit, and do not pass it. */
import assert from "node:assert/strict";
import { NETWORKS_BY_PROJECT, isAppError } from "../../src/domain/index.ts";
import { simulateCases, type Case } from "./case-series.ts";
import { listClients } from "./shutdown/kinds.ts";
import { NAMES } from "./simulation.ts";
import { createStartScenario, type Client } from "./starts/client.ts";

/** Causes a fault. @returns the nodes that then get requests */
type Fault = (clients: readonly Client[]) => Promise<readonly Client[]>;

const [MEMBERS, VOTERS] = [5, 3];
const LIMIT = 4;
const PROJECT = "acme";

const getState = ({ node }: Client) => node.daemon!.state;

function toProjectContext({ context }: Client) {
  return { ...context(), caller: { actor: "ci", role: "write", project: PROJECT } } as const;
}

const create = (client: Client, name: string): Promise<string> =>
  client.core.services.networks.create({ name }, toProjectContext(client)).then(
    () => name,
    (error: unknown) => {
      if (!isAppError(error, "quota_exceeded")) throw error;
      assert.match(error.message, new RegExp(`may have ${LIMIT} networks .* it has ${LIMIT}$`));
      return "";
    },
  );

const FAULTS: Readonly<Record<string, Fault>> = {
  none: async (clients) => clients,
  async "dead-voter"([dead, ...others]) {
    dead!.sim.kill(dead!.node, 600_000, 600_000);
    return others;
  },
  /** The two nodes that are no voters share only one voter, and do not hear of each other. */
  async "broken-links"(clients) {
    const { network } = clients[0]!.sim;
    for (const [from = "", to = ""] of ["ad", "ce", "de", "ac"]) {
      network.cut(from, to);
      network.cut(to, from);
    }
    return clients.slice(VOTERS);
  },
  /** Its reservation delays the last place, but takes none. */
  async "lost-request"(clients) {
    const lost = clients.at(-1)!;
    const hang = () => new Promise<never>(() => undefined);
    void getState(lost).withinLimit({ kind: "network", project: PROJECT }, `${PROJECT}/lost`, hang);
    await lost.sleep(500);
    lost.sim.kill(lost.node, 600_000, 600_000);
    return clients.slice(0, -1);
  },
};

function toCase(fault: Fault): Case {
  const script = async (first: Client) => {
    const all = listClients(first);
    await first.core.services.projects.create(
      { name: PROJECT, max_networks: LIMIT },
      first.context(),
    );
    await first.sleep(3_000);
    const clients = await fault(all);
    const race = async (round: number): Promise<string[]> => {
      const requests = [0, 1, 2].flatMap((turn) =>
        clients.map((client) => create(client, `${client.node.name}-${round}-${turn}`)),
      );
      return (await Promise.all(requests)).filter((name) => name !== "");
    };
    let made = await race(0);
    assert.equal(made.length, LIMIT);
    for (let round = 1; round <= 3; round++) {
      const client = clients[round % clients.length]!;
      await client.core.services.networks.delete(`${PROJECT}/${made[0]}`, toProjectContext(client));
      made = await race(round);
      assert.equal(made.length, 1, `round ${round}`);
    }
    await first.sleep(5_000);
    for (const client of clients)
      assert.equal(getState(client).records.index(NETWORKS_BY_PROJECT).count(PROJECT), LIMIT);
  };
  const scenario = {
    ...createStartScenario(script, MEMBERS),
    voters: () => NAMES.slice(0, VOTERS),
  };
  return { title: "the limit is exact", scenario };
}

export const simulateLimits = (fault: string | undefined, seed: number) =>
  simulateCases(FAULTS, fault, seed, (one) => [toCase(one)]);
