/** The list of private networks, with their sandboxes. */
import { type NetworkMember, type NetworkRecord, networkKey } from "../../domain/index.ts";
import {
  commandBox,
  confirmLink,
  emptyState,
  pageHead,
  projectNote,
  timeAgo,
} from "../fragments/bits.ts";
import { describeLookups } from "../fragments/guest-facts.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { type Html, html, join, nothing } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";

export const networkPath = (network: NetworkRecord, action: string): string =>
  `/ui/networks/${encodeURIComponent(networkKey(network))}/${action}`;

function memberLine(member: NetworkMember): Html {
  const { sandbox_id, name = sandbox_id, address, aliases, node_id } = member;
  const lookups = describeLookups(member);
  return html`<div>
    <a href="${sandboxPath(sandbox_id)}">${name}</a>
    <span class="sub"
      >${[address, ...aliases].join(", ")} on ${node_id}${lookups && `; ${lookups}`}</span
    >
  </div>`;
}

const optionLines = ({ internal, ip_range, gateway, reserved, mtu }: NetworkRecord): Html =>
  join(
    [
      internal && "internal",
      ip_range && `range ${ip_range}`,
      gateway && `gateway ${gateway}`,
      reserved && `reserved ${Object.values(reserved).join(", ")}`,
      mtu && `MTU ${mtu}`,
    ].map((text) => (text ? html`<div class="sub">${text}</div>` : nothing)),
  );

const actions = (network: NetworkRecord): Html =>
  network.members.length === 0
    ? confirmLink(networkPath(network, "delete"), "Delete", "danger small")
    : join(
        ["Pause", "Resume", "Fork"].map(
          (verb) => html`${confirmLink(networkPath(network, verb.toLowerCase()), verb, "small")} `,
        ),
      );

const row = (network: NetworkRecord, now: number): Html =>
  html`<tr>
    <th scope="row"><span class="name">${network.name}</span>${projectNote(network)}</th>
    <td>${network.subnet}${optionLines(network)}</td>
    <td>${join(network.members.map(memberLine))}</td>
    <td class="num">${timeAgo(network.created_at, now)}</td>
    <td class="act">${actions(network)}</td>
  </tr>`;

export const networksPage = (items: readonly NetworkRecord[], now: number): Html =>
  html`${pageHead({ title: "Networks", lead: "The sandboxes of a network reach each other by name, on any node.", actions: html`<a class="btn primary" href="/ui/new-network">New network</a>` })}
  ${
    items.length === 0
      ? emptyState(
          "No networks yet",
          "Create one, and start sandboxes with --network.",
          commandBox(commandLines.of("network", "create", "NAME"), "Or"),
        )
      : table(
          "Networks",
          ["Network", "Addresses", "Sandboxes", "Created", actionsHead],
          items.map((network) => row(network, now)),
        )
  }`;
