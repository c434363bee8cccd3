/** The actions about compat. */
import { AppError, type TemplateCompatRow } from "../../domain/index.ts";
import { count, shortList } from "../frame/format.ts";
import { compatPath, findCompatRow, nodesThatAre } from "../models/compat.ts";
import { templateName } from "../models/templates.ts";
import { type Action, noSubject } from "./action.ts";

const rescan: Action<undefined> = {
  on: noSubject("compat"),
  path: "/compat/rescan",
  route: "POST /v1/compat/rescan",
  isForOperators: true,
  label: "Scan all nodes",
  describe: () => ({
    title: "Scan all nodes?",
    effects: [
      "Each healthy node reads its versions and checks its replicas again, one node after the other, until a node fails.",
      "Nothing is created or removed. Nodes also do this automatically when their versions change.",
    ],
  }),
  toRequest: () => ({ body: { node_ids: [], all_nodes: true } }),
  done: () => "The nodes were scanned.",
};

const resume: Action<undefined> = {
  on: noSubject("compat"),
  path: "/compat/resnapshot/resume",
  route: "POST /v1/compat/resnapshot/resume",
  isForOperators: true,
  label: "Go on",
  findObstacle: (_none, { services }) =>
    services.compat.resnapshot().state === "stopped" ? undefined : "nothing was stopped",
  describe: (_none, { services }) => ({
    title: "Continue to make stale replicas again?",
    effects: [
      `To be made again, one at a time: ${count(services.compat.resnapshot().pending, "stale replica")}, the failed replica last.`,
      "It stops again at the first failure.",
    ],
  }),
  toRequest: () => ({ body: undefined }),
  done: () => "The replacement of stale replicas was resumed.",
};

const adopt: Action<TemplateCompatRow, { readonly nodes: readonly string[] }> = {
  on: {
    section: "compat",
    find: ({ services }, key) => findCompatRow(services, key),
    key: (row) => row.template_id,
    name: templateName,
    page: (row) => compatPath(row.template_id),
  },
  path: "/compat/:id/adopt",
  route: "POST /v1/templates/{id}/compat/adopt",
  isForOperators: true,
  label: "Adopt baseline",
  findObstacle: (row) =>
    nodesThatAre(row, "UNKNOWN").length > 0
      ? undefined
      : "no replica on a healthy node has an unknown state",
  describe: (row) => ({
    title: `Adopt the baseline of ${templateName(row)}?`,
    effects: [
      `Its replicas on ${shortList(nodesThatAre(row, "UNKNOWN")) || "no node"} will count as made with the versions that their node has now. Do this only if you know that it is true.`,
      "Nodes with unknown versions are skipped, and stale replicas stay stale.",
    ],
  }),
  toRequest: () => ({ body: undefined }),
  done({ nodes }) {
    if (nodes.length > 0) return `The baseline was adopted on ${shortList(nodes)}.`;
    const hint = "A node that does not know its own versions has no baseline. See its page.";
    throw new AppError("wrong_status", "no node has adopted its versions", { meta: { hint } });
  },
};

export const COMPAT_ACTIONS = { rescan, resume, adopt };
