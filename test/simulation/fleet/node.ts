/**
 * A whole daemon that starts with an empty disk and a cluster secret. It founds, joins, leaves and
 * returns by the daemon's own code. Only `cluster.json` and the identity's file are simulated.
 */
import type { ClusterFile } from "../../../src/daemon/control/cluster/cluster-file.ts";
import { loadMembership } from "../../../src/daemon/control/cluster/membership.ts";
import { runFormation } from "../../../src/daemon/start/formation.ts";
import type { Discovery } from "../../../src/gossip/index.ts";
import {
  DaemonNode,
  type DaemonDeps,
  type DaemonIncarnation,
  type DaemonSettings,
  type Stored,
} from "../daemon/daemon-node.ts";
import { openSimulatedCatalog } from "../disk.ts";
import { createConfig } from "../node.ts";
import type { Simulation } from "../simulation.ts";
import type { FleetNetwork } from "./connections.ts";

interface Settings {
  readonly network: FleetNetwork;
  readonly listPeers: () => string[];
  readonly flags: NonNullable<DaemonSettings["flags"]>;
}

export class FleetNode extends DaemonNode {
  readonly address: string;
  readonly #sim: Simulation;
  readonly #settings: Settings;
  #file: ClusterFile | undefined;
  #peerId: string | undefined;
  #discovery: Discovery | undefined;

  constructor(sim: Simulation, number: number, settings: Settings) {
    const name = `host-${String(number).padStart(3, "0")}`;
    super(
      sim.world,
      sim.network,
      name,
      createConfig([], []),
      () => undefined,
      () => sim.nodes,
      {
        sessionTerm: 8,
        artifactGraceMs: 3_600_000,
        jobDeadlineMs: 3_600_000,
        trouble: { effects: 0 },
        builds: new Set(),
        events: {
          fail: (what) => sim.fail(what),
          removesBytes: () => undefined,
          removesSnapshot: () => undefined,
        },
        flags: settings.flags,
      },
    );
    this.address = `/ip4/10.0.0.${number}/tcp/7331`;
    this.#sim = sim;
    this.#settings = settings;
    this.disk.forgetReplicated();
  }

  /** @throws Error while the daemon is down */
  get running(): DaemonIncarnation {
    if (this.daemon === undefined) throw new Error(`the daemon of ${this.name} is down`);
    return this.daemon;
  }

  override async start(...input: Parameters<DaemonNode["start"]>): Promise<void> {
    await super.start(...input);
    const { state, core } = this.running;
    await runFormation(state, this.#discovery!, core, []);
  }

  protected override openStored = async (deps: DaemonDeps): Promise<Stored> => {
    const { host, disk, machine } = this;
    const { network, listPeers } = this.#settings;
    const { discovery, connect } = network.open(host, this.address, listPeers);
    this.#discovery = discovery;
    const write = async (file?: ClusterFile) => {
      await machine.takes(1, 20);
      this.#file = file;
    };
    const { catalog, stored } = await loadMembership(deps, {
      clusterFile: { read: async () => this.#file, write, remove: write },
      openCatalog: async (forgetReplicated) => {
        if (forgetReplicated) disk.forgetReplicated();
        return openSimulatedCatalog(host, disk, this.onMerge);
      },
      removeIdentity: async () => void (this.#peerId = undefined),
    });
    const membership: Stored["membership"] = {
      ...stored,
      presharedKey: () => this.#file?.preshared_key ?? "",
      connect: async (_key, admitsUnauthenticated) => {
        this.#peerId ??= `${this.name.replace("-", "")}x${host.world.chance.below(1e9)}`;
        return connect(this.#peerId, admitsUnauthenticated);
      },
      signer: () => Promise.reject(new Error("bundles are not simulated")),
      isVerified: () => true,
      markVerified: async () => undefined,
    };
    return { catalog, membership };
  };

  protected override async connect({ state, core }: DaemonIncarnation): Promise<void> {
    const { file } = state.membership;
    if (file !== undefined) state.cluster.attach(await core.connect(file.preshared_key));
  }

  protected override restart(reason: string): void {
    super.restart(reason);
    this.host.later(50, () => {
      void this.incarnation?.transport.close();
      this.#sim.kill(this, 50, 200);
    });
  }
}
