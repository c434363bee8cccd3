/** The list of private networks, and one network with its sandboxes. */
import {
  type NetworkMember,
  type NetworkRecord,
  networkKey,
  qualifiedName,
} from "../../domain/index.ts";
import { commandBox, confirmLink, emptyState, facts, pageHead, timeAgo } from "../frame/bits.ts";
import { describeLookups } from "../fragments/guest-facts.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { type Html, html, join } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type Note, forkNote, nameCell, notesCell, ownerNote } from "../fragments/cells.ts";
import { type SortColumns, byNumber, byText, byTime } from "../models/sorting.ts";

export const networkPath = (network: NetworkRecord, action?: string): string =>
  `/ui/networks/${encodeURIComponent(networkKey(network))}${action === undefined ? "" : `/${action}`}`;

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

const actions = (network: NetworkRecord, size = ""): Html =>
  network.members.length === 0
    ? confirmLink(networkPath(network, "delete"), "Delete", `danger ${size}`)
    : join(
        ["Pause", "Resume", "Fork"].map(
          (verb) => html`${confirmLink(networkPath(network, verb.toLowerCase()), verb, size)} `,
        ),
      );

function row(network: NetworkRecord, now: number): Html {
  const { name, project, members, forked_from: origin } = network;
  const more = members.length > MAX_MEMBERS ? `+${members.length - MAX_MEMBERS}` : undefined;
  return html`<tr>
    ${nameCell({ href: networkPath(network), name })}
    <td>${network.subnet}</td>
    ${notesCell([origin && forkNote(originPath(project, origin), origin), ownerNote(network), ...listOptions(network)])}
    ${notesCell([...members.slice(0, MAX_MEMBERS).map(memberNote), more])}
    <td>${timeAgo(network.created_at, now)}</td>
    <td class="act">${actions(network, "small")}</td>
  </tr>`;
}

export const NETWORK_COLUMNS: SortColumns<NetworkRecord> = {
  Network: byText((network) => network.name),
  Addresses: byText((network) => network.subnet),
  Sandboxes: byNumber((network) => network.members.length),
  Created: byTime((network) => network.created_at),
};

export const MEMBER_COLUMNS: SortColumns<NetworkMember> = {
  Sandbox: byText((member) => member.name ?? member.sandbox_id),
  Address: byText((member) => member.address),
  Node: byText((member) => member.node_id),
};

export const networksPage = (list: ListPage<NetworkRecord>, now: number): Html =>
  html`${pageHead({ title: "Networks", lead: "The sandboxes of a network reach each other by name, on any node.", actions: html`<a class="btn primary" href="/ui/new-network">New network</a>` })}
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
      ["Network", "Addresses", "Notes", "Sandboxes", "Created", actionsHead],
      list.items.map((network) => row(network, now)),
      { sorting: list.sorting, hasLines: true },
    ),
  })}`;

const memberRow = (member: NetworkMember): Html =>
  html`<tr>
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
  network: NetworkRecord,
  members: ListPage<NetworkMember>,
  now: number,
): Html =>
  html`${pageHead({ title: networkKey(network), lead: "Its sandboxes reach each other by name, on any node.", crumb: { href: "/ui/networks", text: "Networks" }, actions: actions(network) })}
    <section class="card">
      ${facts([
        ["Addresses", html`${network.subnet}${optionLines(network)}`],
        ["Fork of", network.forked_from],
        ["Created", html`${timeAgo(network.created_at, now)} by ${network.created_by}`],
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
          ["Sandbox", "Address", "Other names", "Node"],
          members.items.map(memberRow),
          { sorting: members.sorting },
        ),
      })}
    </section>`;
