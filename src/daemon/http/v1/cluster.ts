import { z } from "zod";
import {
  DEFAULT_LEAVE_TIMEOUT_S,
  lossReportSchema,
  nodeContentsSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { count, flag, param, route, type Route } from "../kit/route.ts";
import {
  ClusterState,
  Connect,
  ConnectedMember,
  CreatedJoinToken,
  CreateJoinToken,
  Join,
  RefusedMessageView,
  Swarm,
  listSchema,
  named,
} from "./schemas.ts";
import { callContext } from "./templates.ts";

const tag = "cluster";
const MAX_LEAVE_TIMEOUT_S = 7 * 24 * 3_600;
/** Without this flag a request is rejected if it would lose data that nobody can make again. */
const acceptDataLoss = flag
  .optional()
  .describe(
    "continues even if the node has sandboxes, volumes, the only copy of a snapshot, or a " +
      "template that cannot be rebuilt from an image",
  );
const gone = () => new Response(null, { status: 204 });

const state = route(
  {
    method: "get",
    path: "/v1/cluster",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Members, quorum, leaders and gossip health, as this node sees them",
    tag,
    responses: { 200: { description: "the cluster", schema: ClusterState } },
  },
  async ({ services }) => {
    await services.status.caughtUp?.();
    return json(services.cluster.view());
  },
);

const refused = route(
  {
    method: "get",
    path: "/v1/cluster/refused",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The last invalid messages from other nodes, newest first",
    tag,
    responses: { 200: { description: "the messages", schema: listSchema(RefusedMessageView) } },
  },
  ({ services }) => json({ items: services.cluster.refusedMessages() }),
);

const acknowledge = route(
  {
    method: "delete",
    path: "/v1/cluster/losses",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Acknowledge the reports of data that was lost with members, which removes the reports " +
      "on all nodes",
    tag,
    responses: {
      200: {
        description: "the reports that were removed",
        schema: listSchema(named("LossReport", lossReportSchema)),
      },
    },
  },
  async ({ services }, c) =>
    json({ items: await services.cluster.acknowledgeLosses(callContext(c)) }),
);

const createToken = route(
  {
    method: "post",
    path: "/v1/cluster/join-tokens",
    role: "admin",
    target: "local",
    ownership: "none",
    replayable: false,
    summary: "Create a join token. A node outside of a cluster becomes a cluster of one",
    tag,
    body: CreateJoinToken,
    responses: { 201: { description: "the token, shown once", schema: CreatedJoinToken } },
  },
  async ({ services }, c, { body }) => {
    const created = await services.cluster.createJoinToken(body, callContext(c));
    return json(created, 201, { location: `/v1/cluster/join-tokens/${created.token_id}` });
  },
);

const revokeToken = route(
  {
    method: "delete",
    path: "/v1/cluster/join-tokens/{id}",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Revoke a join token",
    tag,
    responses: { 204: { description: "the token is revoked" } },
  },
  async ({ services }, c) => {
    await services.cluster.revokeJoinToken(param(c), callContext(c));
    return gone();
  },
);

const join = route(
  {
    method: "post",
    path: "/v1/cluster/join",
    role: "admin",
    target: "local",
    ownership: "none",
    replayable: false,
    summary: "Let this node join the cluster that created the token. The node restarts",
    tag,
    body: Join,
    responses: { 202: { description: "admitted; the node restarts", schema: ClusterState } },
  },
  async ({ services }, c, { body }) => json(await services.cluster.join(body, callContext(c)), 202),
);

const connect = route(
  {
    method: "post",
    path: "/v1/cluster/connect",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Connect this node to a member whose address has changed. Both then exchange the addresses " +
      "of the other members",
    tag,
    body: Connect,
    responses: { 200: { description: "the member that responded", schema: ConnectedMember } },
  },
  async ({ services }, c, { body }) =>
    json(await services.cluster.connectMember(body, callContext(c))),
);

const leaveQuery = z
  .strictObject({
    force: flag.optional(),
    accept_data_loss: acceptDataLoss,
    move: flag
      .optional()
      .describe(
        "first drains the node, and moves away all data that no other node has. The response " +
          "comes at the end; GET /v1/nodes/{id}/contents shows the progress. Safe to repeat",
      ),
    timeout_s: count(1, MAX_LEAVE_TIMEOUT_S)
      .optional()
      .describe(`with move: fail after this time; default: ${DEFAULT_LEAVE_TIMEOUT_S}`),
  })
  .refine((query) => query.move !== true || ![query.force, query.accept_data_loss].includes(true), {
    path: ["move"],
    error: "cannot be combined with a forced leave or accept_data_loss",
  })
  .refine(({ move, timeout_s }) => move === true || timeout_s === undefined, {
    path: ["timeout_s"],
    error: "is only for a node that moves its data away",
  });

const leave = route(
  {
    method: "post",
    path: "/v1/cluster/leave",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Let this node leave the cluster and restart alone. Unless it was the last member, it " +
      "keeps only its snapshots of sandboxes. With `force`, it leaves even without a quorum, " +
      "and keeps everything. With `move`, it first moves all its data to other nodes",
    tag,
    query: leaveQuery,
    responses: { 202: { description: "the node has left" } },
  },
  async ({ services }, c, { query }) => {
    const { move, timeout_s = DEFAULT_LEAVE_TIMEOUT_S, ...options } = query;
    if (move === true) await services.cluster.moveAndLeave({ timeout_s }, callContext(c));
    else await services.cluster.leave(options, callContext(c));
    return new Response(null, { status: 202 });
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/nodes/{id}",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Remove a member from the cluster, whether it is up or not",
    tag,
    query: z.strictObject({ accept_data_loss: acceptDataLoss }),
    responses: { 204: { description: "the node is no longer a member" } },
  },
  async ({ services }, c, { query }) => {
    await services.cluster.removeNode(param(c), query, callContext(c));
    return gone();
  },
);

const drain = route(
  {
    method: "post",
    path: "/v1/nodes/{id}/drain",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Drain a node, so that it leads no jobs and gets no new templates, sandboxes or " +
      "volumes, or end the drain",
    tag,
    body: z
      .strictObject({
        drained: z.boolean().default(true),
        move: z
          .boolean()
          .optional()
          .describe(
            "also moves the node's sandboxes and volumes away; GET /v1/nodes/{id}/contents " +
              "shows the progress",
          ),
      })
      .refine(({ drained, move }) => drained || move !== true, {
        path: ["move"],
        error: "cannot be combined with the end of a drain",
      }),
    responses: { 204: { description: "the node's new state is in effect" } },
  },
  async ({ services }, c, { body }) => {
    if (body.move === true) await services.cluster.evacuateNode(param(c), callContext(c));
    else await services.cluster.drainNode(param(c), body.drained, callContext(c));
    return gone();
  },
);

const contents = route(
  {
    method: "get",
    path: "/v1/nodes/{id}/contents",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The sandboxes and volumes of a node, even if the node is down",
    tag,
    responses: {
      200: {
        description: "the node's sandboxes and volumes, oldest first",
        schema: named("NodeContents", nodeContentsSchema),
      },
    },
  },
  async ({ services }, c) => json(await services.cluster.contents(param(c))),
);

const swarms = route(
  {
    method: "get",
    path: "/v1/swarms",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Artifacts that are being distributed, and how much of each the nodes have",
    tag,
    responses: { 200: { description: "the distributions", schema: listSchema(Swarm) } },
  },
  ({ services }) => json({ items: services.artifacts.swarms() }),
);

const artifactSwarm = route(
  {
    method: "get",
    path: "/v1/artifacts/{id}/swarm",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The distribution of one artifact",
    tag,
    responses: { 200: { description: "the artifact's distributions", schema: listSchema(Swarm) } },
  },
  ({ services }, c) => json({ items: services.artifacts.swarms(param(c)) }),
);

export const clusterRoutes: readonly Route[] = [
  state,
  refused,
  acknowledge,
  createToken,
  revokeToken,
  join,
  connect,
  leave,
  remove,
  drain,
  contents,
  swarms,
  artifactSwarm,
];
