/** The actions on members of the cluster. */
import {
  type ClusterView,
  type NodeFact,
  assertCanEvacuate,
  assertNotSelf,
  assertRemovable,
  contentsSummary,
} from "../../domain/index.ts";
import { lossList } from "./loss-list.ts";
import type { Visitor } from "../frame/visitor.ts";
import { findQuorumObstacle, listReadyOnlyAt, removalEffects } from "../models/cluster.ts";
import { unlessRefused } from "../models/lookups.ts";
import type { Input } from "../models/inputs.ts";
import { type Action, type SubjectKind, findRefusal } from "./action.ts";

/** A node with the cluster's view, which a page reads only once for all its links. */
export interface Member {
  readonly id: string;
  readonly view: ClusterView;
}

/** A member that has published nothing yet has no fact. */
const findFact = ({ services }: Visitor, id: string): NodeFact | undefined =>
  unlessRefused(() => services.nodes.get(id));

const MEMBER: SubjectKind<Member> = {
  section: "nodes",
  find({ services }, key) {
    const view = services.cluster.view();
    const member = view.members.find(({ node_id }) => node_id === key);
    return { id: (member ?? services.nodes.get(key)).node_id, view };
  },
  key: ({ id }) => id,
  name: ({ id }) => id,
  page: ({ id }) => `/ui/nodes/${id}`,
};

const findMemberObstacle = ({ view }: Member): string | undefined =>
  view.clustered ? findQuorumObstacle(view) : `${view.node_id} is in no cluster`;

const findMoveObstacle = (member: Member, visitor: Visitor): string | undefined =>
  findMemberObstacle(member) ?? findRefusal(() => assertCanEvacuate(findFact(visitor, member.id)));

const isDrained = ({ id, view }: Member): boolean =>
  view.members.some(({ node_id, drained }) => node_id === id && drained);

const describeContents = async ({ id }: Member, { services }: Visitor): Promise<string> =>
  `It has ${contentsSummary(await services.cluster.contents(id))}.`;

const MOVE: Input = {
  name: "move",
  label: "Move its sandboxes and volumes away",
  hint: "They continue on other nodes",
  kind: "checkbox",
};

const DRAIN = { on: MEMBER, route: "POST /v1/nodes/{id}/drain" } as const;

const drain: Action<Member> = {
  ...DRAIN,
  path: "/nodes/:id/drain",
  label: "Drain",
  findObstacle: (member) =>
    isDrained(member) ? `${member.id} is already drained` : findMemberObstacle(member),
  describe: async (member, visitor, { move }) => ({
    title: `Drain ${member.id}?`,
    effects: [
      "Other nodes take over its jobs, and it gets no new templates, sandboxes or volumes.",
      `${await describeContents(member, visitor)} ${move ? "They move to other nodes." : "Nothing is moved."}`,
    ],
    verb: "Drain node",
    tone: "danger",
    // A ticked box stays, so that the daemon refuses the move if the node has died meanwhile.
    inputs: move || findMoveObstacle(member, visitor) === undefined ? [MOVE] : [],
  }),
  toRequest: (fields) => ({ body: { drained: true, ...fields } }),
  done: () => "The drain was started.",
};

const evacuate: Action<Member> = {
  ...DRAIN,
  path: "/nodes/:id/evacuate",
  label: "Move them away",
  findObstacle: findMoveObstacle,
  describe: async (member, visitor) => ({
    title: `Move everything away from ${member.id}?`,
    effects: [
      `${await describeContents(member, visitor)} They continue on other nodes.`,
      "The node stays drained afterwards.",
    ],
  }),
  toRequest: () => ({ body: { drained: true, move: true } }),
  done: () => "The moves were started.",
};

const undrain: Action<Member> = {
  ...DRAIN,
  path: "/nodes/:id/undrain",
  label: "End drain",
  findObstacle: (member) =>
    isDrained(member) ? findMemberObstacle(member) : `${member.id} is not drained`,
  describe: ({ id }) => ({
    title: `End the drain of ${id}?`,
    effects: ["It takes jobs, sandboxes and volumes again, and gets the templates that it lacks."],
  }),
  toRequest: () => ({ body: { drained: false } }),
  done: () => "The drain was ended.",
};

const ACCEPT_LOSS: Input = {
  name: "accept_data_loss",
  label: "The cluster may lose them",
  hint: "Without this, the node is not removed",
  kind: "checkbox",
};

const remove: Action<Member> = {
  on: { ...MEMBER, section: "cluster", page: () => "/ui/cluster" },
  path: "/cluster/members/:id/remove",
  route: "DELETE /v1/nodes/{id}",
  label: "Remove",
  tone: "danger",
  findObstacle: (member) =>
    findMemberObstacle(member) ?? findRefusal(() => assertNotSelf(member.id, member.view.node_id)),
  async describe({ id, view }, { services }) {
    const [onlyReplicas, copies, contents] = await Promise.all([
      listReadyOnlyAt(services, id),
      services.cluster.onlyCopies(id),
      services.cluster.contents(id),
    ]);
    const isLoss = findRefusal(() => assertRemovable(contents, copies)) !== undefined;
    return {
      title: `Remove ${id} from the cluster?`,
      effects: removalEffects(id, view, onlyReplicas),
      verb: "Remove node",
      ...(isLoss && { details: lossList(id, copies, contents), inputs: [ACCEPT_LOSS] }),
    };
  },
  done: () => "The node was removed.",
};

export const NODE_ACTIONS = { drain, evacuate, undrain, remove };
