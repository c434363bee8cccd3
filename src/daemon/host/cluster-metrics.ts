/**
 * Prometheus metrics of the cluster's components. The components know nothing of Prometheus: they
 * keep their own counters, which are read at each scrape. The label `peer` is a member's name, so
 * there are as many values as hosts, and those of removed members disappear.
 */
import { Counter, Gauge, type Registry } from "prom-client";
import { LIVENESS_STATES, LOST_KINDS, isAcceptedLoss } from "../../domain/index.ts";
import type { Cluster } from "../../gossip/index.ts";

export interface ClusterMeters {
  readonly transport: Pick<Cluster["transport"], "counters" | "traffic">;
  readonly replication: Pick<Cluster["replication"], "counts" | "peers">;
  readonly registers: Pick<Cluster["registers"], "counts">;
  readonly swarm: Pick<Cluster["swarm"], "counters">;
  readonly members: Pick<Cluster["members"], "config">;
  readonly liveness: Pick<Cluster["liveness"], "getState" | "listBrokenLinks">;
  readonly warnings: Pick<Cluster["warnings"], "list">;
  readonly hasQuorum: () => boolean;
}

type Labels = Readonly<Record<string, string>>;
type Reading = readonly [Labels, number];

interface Meter {
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
  readonly read: (meters: ClusterMeters, nowMs: number) => Iterable<Reading>;
}

const byName = (label: string, counts: Readonly<Record<string, number>>): Reading[] =>
  Object.entries(counts).map(([name, count]) => [{ [label]: name }, count]);

const COUNTERS: readonly Meter[] = [
  {
    name: "p2p_messages_total",
    help: "Messages between members, by topic or protocol; a request and its response count as two",
    labels: ["channel", "direction"],
    read: ({ transport }) =>
      transport
        .traffic()
        .map(({ channel, direction, messages }) => [{ channel, direction }, messages]),
  },
  {
    name: "p2p_bytes_total",
    help: "Bytes of members' messages before encryption; copies to several peers count once",
    labels: ["channel", "direction"],
    read: ({ transport }) =>
      transport.traffic().map(({ channel, direction, bytes }) => [{ channel, direction }, bytes]),
  },
  {
    name: "p2p_outcomes_total",
    help: "Messages and requests by outcome; rejections by reason",
    labels: ["outcome"],
    read: ({ transport }) => byName("outcome", transport.counters()),
  },
  {
    name: "sync_entries_total",
    help: "Entries from other members by outcome: merged, or the reason for the rejection",
    labels: ["outcome"],
    read: ({ replication }) => byName("outcome", replication.counts().entries),
  },
  {
    name: "sync_comparisons_total",
    help: "Comparisons with another member's catalog, by result",
    labels: ["result"],
    read: ({ replication }) => byName("result", replication.counts().comparisons),
  },
  {
    name: "sync_tombstones_purged_total",
    help: "Tombstones dropped because no member needs them any more",
    labels: [],
    read: ({ replication }) => [[{}, replication.counts().purged]],
  },
  {
    name: "register_updates_total",
    help: "Updates and reads of quorum registers that this node started, by outcome",
    labels: ["outcome"],
    read: ({ registers }) => byName("outcome", registers.counts().updates),
  },
  {
    name: "register_served_total",
    help: "Operations that this node served as a voter, by outcome",
    labels: ["operation", "outcome"],
    read: ({ registers }) =>
      Object.entries(registers.counts().served).map(([name, count]) => {
        const [operation = "", outcome = ""] = name.split(":");
        return [{ operation, outcome }, count];
      }),
  },
  {
    name: "swarm_bytes_total",
    help: "Bytes of artifacts exchanged with other members, as sent over the network",
    labels: ["direction"],
    read({ swarm }) {
      const { sent_bytes = 0, received_bytes = 0 } = swarm.counters();
      return [
        [{ direction: "sent" }, sent_bytes],
        [{ direction: "received" }, received_bytes],
      ];
    },
  },
  {
    name: "swarm_refused_total",
    help: "Chunks that did not match their hash, and malformed requests",
    labels: ["reason"],
    read({ swarm }) {
      const { chunk_mismatch = 0, wire_invalid = 0 } = swarm.counters();
      return byName("reason", { chunk_mismatch, wire_invalid });
    },
  },
];

/** Counts how often each of the names occurs among the values. */
const tally = (label: string, names: readonly string[], values: readonly string[]): Reading[] =>
  names.map((name) => [{ [label]: name }, values.filter((value) => value === name).length]);

const GAUGES: readonly Meter[] = [
  {
    name: "quorum_available",
    help: "1 while this node reaches a majority of voters, or is in no cluster",
    labels: [],
    read: ({ hasQuorum }) => [[{}, Number(hasQuorum())]],
  },
  {
    name: "members",
    help: "Members of the cluster as this node sees them: alive, suspect or dead",
    labels: ["liveness"],
    read({ members, liveness }) {
      const states = Object.keys(members.config()?.members ?? {}).map((id) =>
        liveness.getState(id),
      );
      return tally("liveness", LIVENESS_STATES, states);
    },
  },
  {
    name: "broken_links",
    help: "Pairs of members that are up and cannot reach each other, as far as this node knows",
    labels: [],
    read: ({ liveness }) => [[{}, liveness.listBrokenLinks().length]],
  },
  {
    name: "cluster_warnings",
    help: "Problems with other nodes that `cluster status` shows, except broken links",
    labels: ["code"],
    read({ warnings }) {
      const codes = warnings.list().map(({ code }) => code);
      return tally("code", [...new Set(codes)], codes);
    },
  },
  {
    name: "lost_objects",
    help: "Objects that were lost with members, until the reports are acknowledged or a week old",
    labels: ["type"],
    read({ members }) {
      const reports = members.config()?.losses ?? [];
      const counts = reports.map((report) =>
        isAcceptedLoss(report) ? { accepted: report.counts["sandbox"] ?? 0 } : report.counts,
      );
      const total = (kind: string) => counts.reduce((sum, count) => sum + (count[kind] ?? 0), 0);
      return [...LOST_KINDS, "accepted"].map((kind) => [{ type: kind }, total(kind)]);
    },
  },
  {
    name: "sync_lag_seconds",
    help: "Median delay of recent changes from the peer to this node",
    labels: ["peer"],
    read: ({ replication }) =>
      replication
        .peers()
        .flatMap(({ nodeId, lagMs }) =>
          lagMs === undefined ? [] : [[{ peer: nodeId }, lagMs / 1_000] as const],
        ),
  },
  {
    name: "sync_diverged_seconds",
    help: "How long this node's catalog has differed from the peer's; 0 while they agree",
    labels: ["peer"],
    read: ({ replication }, nowMs) =>
      replication.peers().map(({ nodeId, divergedSince }) => {
        const ms = divergedSince === 0 ? 0 : Math.max(0, nowMs - divergedSince);
        return [{ peer: nodeId }, ms / 1_000];
      }),
  },
];

/** Registers all cluster metrics. `now` returns wall-clock milliseconds. */
export function watchCluster(
  registry: Registry,
  prefix: string,
  meters: ClusterMeters,
  now: () => number,
): void {
  const registers = [registry];
  for (const { name, help, labels, read } of COUNTERS) {
    new Counter({
      name: `${prefix}${name}`,
      help,
      labelNames: labels,
      registers,
      collect() {
        this.reset();
        for (const [label, count] of read(meters, now())) this.inc(label, count);
      },
    });
  }
  for (const { name, help, labels, read } of GAUGES) {
    new Gauge({
      name: `${prefix}${name}`,
      help,
      labelNames: labels,
      registers,
      collect() {
        this.reset();
        for (const [label, value] of read(meters, now())) this.set(label, value);
      },
    });
  }
}
