/**
 * Tests twelve members, some of which are always writing, so that their catalogs nearly always
 * differ.
 */
import { describe, expect, test } from "vitest";
import {
  AWHILE,
  ReplicaNet,
  replicaEntry,
  templateEntry,
  type Replica,
} from "../../../support/replicas.ts";

const SECOND = 1_000;
const PER_SECOND = 20;

/** Random numbers from 0 to 1, the same in each run. */
function chance(): () => number {
  let state = 7;
  return () => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
}

class BusyCluster {
  readonly net = new ReplicaNet();
  readonly nodes: Replica[] = [];
  readonly random = chance();
  #written = 0;

  static async make(): Promise<BusyCluster> {
    const busy = new BusyCluster();
    const { net, nodes, random } = busy;
    net.delayMs = () => 2 + 18 * random();
    net.setMembers(Array.from({ length: 12 }, (_, index) => `n${index}`));
    for (const name of [...net.members]) nodes.push(await net.open(name));
    for (const index of nodes.keys()) net.line.after(SECOND * random(), () => busy.#probe(index));
    await net.line.run(AWHILE);
    for (const node of nodes) node.clearRequests();
    return busy;
  }

  /** Sends one probe a second, to each other member in turn. */
  #probe(index: number, turn = 1): void {
    const { length } = this.nodes;
    const at = (place: number) => this.nodes[place % length] as Replica;
    if (turn % length !== 0) at(index).probe(at(index + turn));
    this.net.line.after(SECOND, () => this.#probe(index, turn + 1));
  }

  /** Writes twenty times a second on a random node, either a record or a fact of that node. */
  async write(seconds: number): Promise<void> {
    for (let left = seconds * PER_SECOND; left > 0; left--) {
      const node = this.nodes[Math.floor(this.random() * this.nodes.length)] as Replica;
      const version = ++this.#written;
      void node.write(
        version % 2 === 0
          ? templateEntry(`t${version}`, 1)
          : replicaEntry(`t${version % 100}`, node.name, version),
      );
      await this.net.line.run((2 * this.random() * SECOND) / PER_SECOND);
    }
  }

  reports = () =>
    this.nodes.flatMap(({ name, replication }) =>
      replication.divergence().map((one) => ({ at: name, ...one })),
    );
}

describe("members under constant change", () => {
  test("compare rarely, transfer almost nothing, and report no divergence", async () => {
    const busy = await BusyCluster.make();
    for (let turn = 0; turn < 12; turn++) {
      await busy.write(5);
      expect(busy.reports()).toEqual([]);
    }
    for (const node of busy.nodes) {
      // The limits are for one minute, with 1,200 changes.
      expect(node.requested("state").length).toBeLessThan(30);
      expect(node.requested("headers").length).toBeLessThan(6);
    }
  });

  test("are equal 5 s after the last change, even if a tenth of the messages is lost", async () => {
    const busy = await BusyCluster.make();
    busy.net.isNewsLost = () => busy.random() < 0.1;
    await busy.write(15);
    await busy.net.line.run(5 * SECOND);
    const states = busy.nodes.map(({ catalog }) => catalog.stateHash());
    expect(new Set(states).size).toBe(1);
  });

  test("report an entry that only one of them accepts, and nothing else", async () => {
    const busy = await BusyCluster.make();
    const [odd] = busy.nodes as [Replica];
    await odd.write(replicaEntry("t", "ghost", 1));
    await busy.write(40);
    const reports = busy.reports();
    expect(reports.length).toBeGreaterThan(5);
    for (const { at, node_id } of reports) expect([at, node_id]).toContain(odd.name);
    const entries = reports.flatMap((report) => report.entries);
    expect(entries).toContainEqual(expect.objectContaining({ owner: "ghost", id: "t" }));
  });
});
