/** Text output of the `cluster` commands. */
import {
  deadAdvice,
  differingOn,
  formatBytes,
  lossAdvice,
  lossSummary,
  lostNames,
  memberState,
  reachTexts,
  guestGroupTexts,
} from "../../domain/core.ts";
import type {
  ClusterView,
  Divergence,
  LossReport,
  MemberView,
  SwarmView,
} from "../../domain/index.ts";
import { table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** `--json` has more of them. */
const MAX_LOST_NAMES = 20;

export function statusText(view: ClusterView): Output {
  if (view.waiting_for !== undefined) {
    return `${view.node_id} is in no cluster yet, and waits for ${view.waiting_for}\n`;
  }
  if (!view.clustered) {
    return `${view.node_id} is not in a cluster; start one with: templatecenter cluster token\n`;
  }
  const { quorum } = view;
  const lines = [
    `cluster ${view.cluster_id}, seen from ${view.node_id}`,
    `quorum: ${quorum.available ? "yes" : "NO"}, voters ${quorum.voters.join(", ")}` +
      `${quorum.changing ? " (changing)" : ""}${quorum.note === "" ? "" : `; ${quorum.note}`}`,
    "",
    ...table(
      ["NODE", "STATE", "VOTER", "READY", "IN_SYNC", "LAG", "LEADS", "VERSION"],
      view.members.map(memberRow),
    ).map((row) => row.trimEnd()),
  ];
  const guests = guestGroupTexts(view);
  if (guests.length > 0) lines.push("", ...guests);
  for (const member of view.members.filter(({ liveness }) => liveness === "dead")) {
    const head = `${member.node_id} has not responded since ${member.liveness_since}`;
    lines.push("", head, `  ${deadAdvice(member, view)}`);
  }
  for (const { node_id, detail, advice, since } of view.warnings) {
    lines.push("", `WARNING ${node_id}: ${detail} (since ${since})`, `  ${advice}`);
  }
  for (const report of view.losses ?? []) {
    lines.push("", ...lossLines(report, MAX_LOST_NAMES), `  ${lossAdvice(report)}`);
  }
  for (const divergence of view.divergence)
    lines.push("", ...divergenceLines(divergence, view.node_id));
  return lines.map((line) => `${line}\n`);
}

const lossLines = (report: LossReport, limit: number): string[] => [
  `LOST at ${report.at}: ${lossSummary(report)}`,
  ...lostNames(report, limit).map((name) => `  ${name}`),
];

export const lossesText = (reports: readonly LossReport[]): Output =>
  reports.length === 0
    ? "no loss is reported\n"
    : [...reports.flatMap((report) => lossLines(report, Infinity)), "acknowledged"].map(
        (line) => `${line}\n`,
      );

/** The ports that a joining host needs. */
export const reachText = ({ addresses }: ClusterView): Output =>
  reachTexts(addresses).map((text) => `${text}\n`);

const memberRow = (member: MemberView): string[] => [
  member.self ? `${member.node_id} *` : member.node_id,
  memberState(member),
  member.voter ? "yes" : "no",
  `${member.ready}/${member.wanted} ${member.coverage_pct}%`,
  member.in_sync === null ? "" : member.in_sync ? "yes" : "NO",
  member.lag_ms === undefined ? "" : `${Math.round(member.lag_ms)} ms`,
  String(member.leads),
  member.version,
];

const divergenceLines = (divergence: Divergence, self: string): string[] => [
  `${self} and ${divergence.node_id} have disagreed since ${divergence.since} ${differingOn(divergence)}` +
    (divergence.entries.length === 0 ? "" : ":"),
  ...divergence.entries.map(
    ({ owner, kind, id, here, there }) =>
      `  ${kind}/${id} of ${owner}: version ${here} here, ${there} there`,
  ),
];

export const leadersText = (leaders: ClusterView["leaders"]): Output =>
  table(
    ["TEMPLATE_ID", "LEADER", "EPOCH", "SINCE", "STATE"],
    leaders.map((leader) => [
      leader.template_id,
      leader.node_id,
      String(leader.epoch),
      leader.since,
      leader.valid ? "LEADS" : "GONE",
    ]),
  );

/**
 * One row for each node that holds a part. Transfer rates are known only for the node that serves
 * the request.
 */
export const swarmsText = (swarms: readonly SwarmView[]): Output =>
  swarms.length === 0
    ? "no artifact is being distributed\n"
    : table(
        ["ARTIFACT_ID", "NODE_ID", "HAS", "CHUNKS", "RECEIVES", "SENDS", "FROM"],
        swarms.flatMap((swarm) =>
          swarm.nodes.map((node) => [
            swarm.artifact_id,
            node.node_id,
            sharePercent(swarm, node),
            `${node.have_chunks}/${swarm.chunk_count}`,
            node.down_bps === 0 ? "" : `${formatBytes(node.down_bps)}/s`,
            node.up_bps === 0 ? "" : `${formatBytes(node.up_bps)}/s`,
            Object.keys(node.sources).sort().join(","),
          ]),
        ),
      );

/** Rounds down below 100, which means that the node has every part. */
const sharePercent = (swarm: SwarmView, node: SwarmView["nodes"][number]): string =>
  node.complete
    ? "100%"
    : `${Math.min(99, Math.floor((node.have_chunks * 100) / Math.max(1, swarm.chunk_count)))}%`;
