/** The actions on private networks. */
import {
  type NetworkRecord,
  assertNetworkUnused,
  isAffectedBy,
  mayWorkIn,
  networkKey,
} from "../../domain/index.ts";
import { type Network, findUnreachable, networkPath, withStatuses } from "../models/networks.ts";
import { type Action, type SubjectKind, findRefusal, noSubject } from "./action.ts";

const toKey = ({ record }: Network): string => networkKey(record);

export const NETWORK: SubjectKind<Network> = {
  section: "networks",
  find: async ({ services }, key) => withStatuses(await services.networks.get(key), services),
  key: toKey,
  name: toKey,
  page: ({ record }) => networkPath(record),
  mayChange: ({ record }, { caller }) => mayWorkIn(caller, record),
};

const CONNECTED = "This includes the networks that its sandboxes connect it to.";

/** An operation needs a response from every member, and a member to work on. */
const obstacleTo =
  (operation: Parameters<typeof isAffectedBy>[0]) =>
  ({ record, members }: Network): string | undefined => {
    const silent = findUnreachable(members);
    if (silent !== undefined) return `its sandboxes on ${silent.node_id} do not respond`;
    if (members.some((member) => isAffectedBy(operation, member))) return undefined;
    return `network ${record.name} has no sandbox to ${operation}`;
  };

const create: Action<undefined> = {
  on: noSubject("networks"),
  path: "/new-network",
  route: "POST /v1/networks",
  label: "New network",
  tone: "primary",
  isLong: true,
  describe: () => ({
    title: "New network",
    effects: ["Nothing outside of a network reaches its addresses."],
    verb: "Create network",
    inputs: [
      {
        name: "name",
        label: "Name",
        hint: "Letters, digits, dots, dashes and underscores",
        required: true,
      },
      { name: "subnet", label: "Addresses", hint: "Default: a free /24 of 10.88.0.0/13" },
      {
        name: "internal",
        label: "Internal",
        hint: "Its sandboxes reach nothing outside of it",
        kind: "checkbox",
      },
    ],
  }),
  done: () => "The network was created.",
};

const pause: Action<Network> = {
  on: NETWORK,
  path: "/networks/:id/pause",
  route: "POST /v1/networks/{name}/pause",
  label: "Pause",
  findObstacle: obstacleTo("pause"),
  describe: (network) => ({
    title: `Pause network ${toKey(network)}?`,
    effects: [
      "Its sandboxes are saved with their connections.",
      "A limit on the time paused, of a sandbox or its project, deletes them later.",
      CONNECTED,
    ],
  }),
  done: () => "The network was paused.",
};

const resume: Action<Network> = {
  on: NETWORK,
  path: "/networks/:id/resume",
  route: "POST /v1/networks/{name}/resume",
  label: "Resume",
  findObstacle: obstacleTo("resume"),
  describe: (network) => ({
    title: `Resume network ${toKey(network)}?`,
    effects: ["Its paused sandboxes continue, and their timeouts start again.", CONNECTED],
  }),
  done: () => "The network was resumed.",
};

const fork: Action<Network, { items: NetworkRecord[] }> = {
  on: NETWORK,
  path: "/networks/:id/fork",
  route: "POST /v1/networks/{name}/fork",
  label: "Fork",
  findObstacle: obstacleTo("fork"),
  describe: (network) => ({
    title: `Fork network ${toKey(network)}?`,
    effects: [
      "Its running sandboxes are copied into a new network with the same names and addresses.",
      CONNECTED,
    ],
  }),
  done: ({ items }) => ({
    notice: `The network was forked as ${items.map(networkKey).join(", ")}.`,
    path: "/ui/networks",
  }),
};

const remove: Action<Network> = {
  on: NETWORK,
  path: "/networks/:id/delete",
  route: "DELETE /v1/networks/{name}",
  label: "Delete",
  tone: "danger",
  findObstacle: ({ record, members }) =>
    findRefusal(() => assertNetworkUnused({ ...record, members: [...members] }, [], {})),
  describe: (network) => ({
    title: `Delete network ${toKey(network)}?`,
    effects: ["Its name and addresses become free."],
  }),
  done: () => ({ notice: "The network was deleted.", path: "/ui/networks" }),
};

export const NETWORK_ACTIONS = { create, pause, resume, fork, remove };
