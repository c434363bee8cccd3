/** The list of private networks, and one network with its sandboxes. */
import {
  type NetworkMember,
  type NetworkRecord,
  networkKey,
  qualifiedName,
} from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { NETWORK_ACTIONS } from "../actions/networks.ts";
import { sandboxStatus } from "../frame/status.ts";
import {
  type Member,
  type Network,
  networkPath,
  networkStatus,
  withStatuses,
} from "../models/networks.ts";
import { commandBox, emptyState, facts, pageHead, statusMark, timeAgo } from "../frame/bits.ts";
import { describeLookups } from "../fragments/guest-facts.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { type Html, html, join } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type Note, forkNote, nameCell, notesCell, ownerNote } from "../fragments/cells.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";

const { create, pause, resume, fork, remove } = NETWORK_ACTIONS;

/** Sandboxes that the list names for each network. */
const MAX_MEMBERS = 4;

function memberNote(member: NetworkMember): Note {
  const { sandbox_id, name = sandbox_id, address, aliases, node_id } = member;
  const lookups = describeLookups(member);
  return {
    text: `${name}: ${[address, ...aliases].join(", ")} on ${node_id}${lookups ? `; ${lookups}` : ""}`,
    content: html`<a href="${sandboxPath(sandbox_id)}">${name}</a>`,
  };
}

const listOptions = ({ internal, ip_range, gateway, reserved, mtu }: NetworkRecord): string[] =>
  [
    internal && "internal",
    ip_range && `range ${ip_range}`,
    gateway && `gateway ${gateway}`,
    reserved && `reserved ${Object.values(reserved).join(", ")}`,
    mtu && `MTU ${mtu}`,
  ].flatMap((text) => text || []);

const optionLines = (network: NetworkRecord): Html =>
  join(listOptions(network).map((text) => html`<div class="sub">${text}</div>`));

/** Links to a search, because the original may be gone. */
const originPath = (project: string | undefined, origin: string): string =>
  `/ui/networks?text=${encodeURIComponent(qualifiedName(project, origin))}`;

const actions = (network: Network, visitor: Visitor, size = ""): Html =>
  join(
    [pause, resume, fork, remove].map((action) =>
      actionLink(action, network, visitor, { look: `${size} ${action.tone ?? ""}` }),
    ),
  );

function row(network: NetworkRecord, visitor: Visitor): Html {
  const { name, project, forked_from: origin } = network;
  const { members } = withStatuses(network, visitor.services);
  const more = members.length > MAX_MEMBERS ? `+${members.length - MAX_MEMBERS}` : undefined;
  return html`<tr id="network-${networkKey(network)}">
    <td>${statusMark(networkStatus(members))}</td>
    ${nameCell({ href: networkPath(network), name })}
    <td>${network.subnet}</td>
    ${notesCell([origin && forkNote(originPath(project, origin), origin), ownerNote(network), ...listOptions(network)])}
    ${notesCell([...members.slice(0, MAX_MEMBERS).map(memberNote), more])}
    <td>${timeAgo(network.created_at, visitor.now)}</td>
    <td class="act">${actions({ record: network, members }, visitor, "small")}</td>
  </tr>`;
}

export const NETWORK_COLUMNS: SortColumns<NetworkRecord> = {
  Network: byText((network) => network.name),
  Addresses: byText((network) => network.subnet),
  Sandboxes: byNumber((network) => network.members.length),
  Created: byTime((network) => network.created_at),
};

export const MEMBER_COLUMNS: SortColumns<Member> = {
  Status: byStatus((member) => sandboxStatus(member.status)),
  Sandbox: byText((member) => member.name ?? member.sandbox_id),
  Address: byText((member) => member.address),
  Node: byText((member) => member.node_id),
};

export const networksPage = (list: ListPage<NetworkRecord>, visitor: Visitor): Html =>
  html`${pageHead({ title: "Networks", lead: "The sandboxes of a network reach each other by name, on any node.", actions: actionLink(create, undefined, visitor) })}
  ${searchableList(list, {
    id: "networks",
    label: "Name, addresses or sandbox",
    empty: emptyState(
      "No networks yet",
      "Create one, and start sandboxes with --network.",
      commandBox(commandLines.of("network", "create", "NAME"), "Or"),
    ),
    rows: table(
      "Networks",
      ["Status", "Network", "Addresses", "Notes", "Sandboxes", "Created", actionsHead],
      list.items.map((network) => row(network, visitor)),
      { sorting: list.sorting, hasLines: true },
    ),
  })}`;

const memberRow = (member: Member): Html =>
  html`<tr id="sandbox-${member.sandbox_id}">
    <td>${statusMark(sandboxStatus(member.status))}</td>
    <th scope="row">
      <a class="row" href="${sandboxPath(member.sandbox_id)}"
        >${member.name ?? member.sandbox_id}</a
      >
    </th>
    <td class="num">${member.address}</td>
    <td class="wide">
      ${member.aliases.join(", ")}
      <div class="sub">${describeLookups(member)}</div>
    </td>
    <td><span class="name">${member.node_id}</span></td>
  </tr>`;

export const networkPage = (
  { record: network, members: all }: Network,
  members: ListPage<Member>,
  visitor: Visitor,
): Html =>
  html`${pageHead({ title: networkKey(network), lead: statusMark(networkStatus(all)), crumb: { href: "/ui/networks", text: "Networks" }, actions: actions({ record: network, members: all }, visitor) })}
    <section class="card">
      ${facts([
        ["Addresses", html`${network.subnet}${optionLines(network)}`],
        ["Fork of", network.forked_from],
        ["Not copied", network.not_copied?.join(", ")],
        ["Created", html`${timeAgo(network.created_at, visitor.now)} by ${network.created_by}`],
      ])}
    </section>
    <section>
      <h2>Sandboxes</h2>
      ${searchableList(members, {
        id: "members",
        label: "Name, id or address",
        empty: emptyState("No sandbox is in it", "Start one with --network."),
        rows: table(
          "Sandboxes",
          ["Status", "Sandbox", "Address", "Other names", "Node"],
          members.items.map(memberRow),
          { sorting: members.sorting },
        ),
      })}
    </section>`;
