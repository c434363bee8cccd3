/** The actions on the cluster: its join tokens, and its reports of losses. */
import {
  AppError,
  type ClusterView,
  type CreatedToken,
  joinTokenState,
  lossSummary,
} from "../../domain/index.ts";
import { newJoinToken } from "./new-tokens.ts";
import { findQuorumObstacle } from "../models/cluster.ts";
import { FORMATS } from "../models/inputs.ts";
import type { Action, SubjectKind } from "./action.ts";

const CLUSTER: SubjectKind<ClusterView> = {
  section: "cluster",
  find: ({ services }) => services.cluster.view(),
  key: () => "",
  name: () => "the cluster",
  page: () => "/ui/cluster",
};

const createToken: Action<ClusterView, CreatedToken> = {
  on: CLUSTER,
  path: "/cluster/tokens/new",
  route: "POST /v1/cluster/join-tokens",
  label: "Make a join token",
  isLong: true,
  findObstacle: findQuorumObstacle,
  describe: ({ clustered }) => ({
    title: "Make a join token",
    effects: [
      "Whoever has the token can make a host a member of this cluster, with all that members may do. Give it only to the hosts that shall join.",
      ...(clustered ? [] : ["This node becomes a cluster of one node, and keeps all its data."]),
    ],
    verb: "Make token",
    inputs: [
      {
        name: "ttl_seconds",
        label: "Good for",
        hint: "Such as 30m, 12h or 7d",
        format: FORMATS.seconds,
      },
      {
        name: "uses",
        label: "Nodes that may join with it",
        hint: "Each node that joins takes one use",
        kind: "number",
        format: FORMATS.count,
      },
    ],
    initial: { ttl_seconds: "1h", uses: "1" },
  }),
  done: (made, _view, { services, now }) => ({
    title: "The token was made",
    body: newJoinToken(services.cluster.view(), made, now),
  }),
};

interface JoinToken {
  readonly view: ClusterView;
  readonly token: ClusterView["tokens"][number];
}

const revokeToken: Action<JoinToken> = {
  on: {
    section: "cluster",
    find({ services }, id) {
      const view = services.cluster.view();
      const token = view.tokens.find(({ token_id }) => token_id === id);
      if (token === undefined) throw new AppError("join_token_not_found");
      return { view, token };
    },
    key: ({ token }) => token.token_id,
    name: ({ token }) => token.token_id,
    page: () => "/ui/cluster",
  },
  path: "/cluster/tokens/:id/revoke",
  route: "DELETE /v1/cluster/join-tokens/{id}",
  label: "Revoke",
  tone: "danger",
  findObstacle: ({ view, token }, { now }) =>
    joinTokenState(token, now) === "GOOD"
      ? findQuorumObstacle(view)
      : "no node can join with this token any more",
  describe: ({ token }) => ({
    title: `Revoke join token ${token.token_id}?`,
    effects: ["No node can join with it any more. Nodes that joined with it stay members."],
    verb: "Revoke token",
  }),
  done: () => "The token was revoked.",
};

const acknowledge: Action<ClusterView> = {
  on: CLUSTER,
  path: "/cluster/losses/acknowledge",
  route: "DELETE /v1/cluster/losses",
  label: "Acknowledge",
  findObstacle: (view) => (view.losses?.length ? findQuorumObstacle(view) : "no loss is reported"),
  describe: ({ losses = [] }) => ({
    title: "Acknowledge the lost data?",
    effects: [
      ...losses.map((report) => `${lossSummary(report)}.`),
      "These reports and their alert end on all nodes. The audit trail keeps its rows.",
    ],
  }),
  done: () => "The losses were acknowledged.",
};

export const CLUSTER_ACTIONS = { createToken, revokeToken, acknowledge };
