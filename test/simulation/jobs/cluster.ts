/** Simulated daemons that report each step of their templates' jobs, and whose leaders can be killed. */
import { isActiveJob, type JobRecord } from "../../../src/domain/index.ts";
import { DaemonNode } from "../daemon/daemon-node.ts";
import { Truth } from "../daemon/truth.ts";
import { NAMES, NO_FAULTS, type Scenario, type Simulation } from "../simulation.ts";
import { Client } from "../starts/client.ts";

/** The name of a point inside a step, at which the leader has stored a record. */
export const AFTER_WRITE = "after a write of";
const RECORDS = ["job", "template", "artifact", "tag"];

export interface ClusterOptions {
  readonly members?: number;
  readonly runsGuests?: boolean;
}

export class JobCluster {
  readonly sim: Simulation;
  readonly truth: Truth;
  /** The node that has taken the latest step of a job. */
  #leader: DaemonNode | undefined;
  /** Called when a leader begins a step, and after each of its writes. May kill that leader. */
  onPoint: ((point: string, leader: DaemonNode) => void) | undefined;

  constructor(sim: Simulation) {
    this.sim = sim;
    this.truth = new Truth(
      sim.world,
      () => this.nodes,
      (what) => sim.fail(what),
    );
  }

  get nodes(): readonly DaemonNode[] {
    return this.sim.nodes as DaemonNode[];
  }

  client(name = "a"): Client {
    return new Client(this.sim, this.nodes[NAMES.indexOf(name)]!);
  }

  findJob = (jobId: string): JobRecord | undefined =>
    this.truth.jobs().find(({ job_id }) => job_id === jobId);

  async awaitEnd(jobId: string): Promise<JobRecord> {
    await this.client().until(`the end of job ${jobId}`, () => {
      const job = this.findJob(jobId);
      return job !== undefined && !isActiveJob(job);
    });
    return this.findJob(jobId)!;
  }

  /** Waits until each daemon that is up knows which others are up. */
  awaitMembers(): Promise<void> {
    const up = this.nodes.filter(({ host }) => host.up);
    const countHealthy = ({ daemon }: DaemonNode) =>
      daemon?.state.nodes.all().filter(({ healthy }) => healthy).length;
    return this.client().until("the members", () =>
      up.every((node) => countHealthy(node) === up.length),
    );
  }

  /** The daemon stays down until `restartAll`. */
  kill(node: DaemonNode): void {
    this.truth.troubled(node.name);
    node.crash();
    if (node === this.#leader) this.#leader = undefined;
  }

  restartAll(): void {
    for (const node of this.nodes) if (!node.host.up) this.sim.boot(node);
  }

  watch(node: DaemonNode): void {
    node.host.onDebug = (message, fields) => {
      if (message !== "job step") return;
      this.#leader = node;
      this.onPoint?.(String(fields?.["step"]), node);
    };
    node.disk.diesAt = (moment, writes) => {
      if (moment !== "after" || node !== this.#leader) return false;
      const entries = writes.flatMap((write) => write.entries);
      const record = entries.find(({ kind }) => RECORDS.includes(kind));
      if (record !== undefined) this.onPoint?.(`${AFTER_WRITE} ${record.kind}`, node);
      return !node.host.up;
    };
  }
}

/** Only the script causes faults. */
export function createJobScenario(
  { members = 3, runsGuests = false }: ClusterOptions,
  script: (cluster: JobCluster) => Promise<void>,
): Scenario {
  let cluster: JobCluster;
  return {
    members,
    voters: () => NAMES.slice(0, members),
    faults: () => ({ ...NO_FAULTS, skewMs: 0 }),
    runMs: 0,
    calmMs: 0,
    work: () => undefined,
    node(sim, name, config) {
      if (name === NAMES[0]) cluster = new JobCluster(sim);
      const { truth } = cluster;
      const { world, network, onMerge } = sim;
      const node = new DaemonNode(world, network, name, config, onMerge, () => sim.nodes, {
        sessionTerm: 2,
        artifactGraceMs: 2_000,
        jobDeadlineMs: 60_000,
        trouble: { effects: 0 },
        builds: truth.builds,
        events: {
          fail: (what) => sim.fail(what),
          removesBytes: (at, _digest, artifactId) => truth.removesBytes(at, artifactId),
          removesSnapshot: (at, snapshot) => truth.removesSnapshot(at, snapshot),
        },
      });
      node.machine.runsGuests = runsGuests;
      cluster.watch(node);
      return node;
    },
    hear: (_sim, at, entry) => cluster.truth.hear(at, entry),
    check: () => cluster.truth.check(),
    async script() {
      await cluster.awaitMembers();
      await script(cluster);
    },
  };
}
