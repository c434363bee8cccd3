/** The list of secrets, and one secret with the sandboxes that use it. */
import {
  type SecretInfo,
  type SecretUsers,
  formatHttpRule,
  qualifiedName,
} from "../../domain/index.ts";
import {
  commandBox,
  emptyState,
  facts,
  missingNodes,
  pageHead,
  projectNote,
  statusMark,
  timeAgo,
} from "../frame/bits.ts";
import { actionLink } from "../actions/action.ts";
import { SECRET_ACTIONS, secretPath } from "../actions/secrets.ts";
import type { Visitor } from "../frame/visitor.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { sandboxStatus } from "../frame/status.ts";
import { type Html, html, join } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { andMore, searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byStatus, byText, byTime } from "../models/sorting.ts";

const { create, update, rules, remove } = SECRET_ACTIONS;

/** Hosts and rules that the list shows of each secret. */
const MAX_LINES = 3;

const hostsText = ({ hosts }: SecretInfo, shown?: number): string =>
  hosts.slice(0, shown).join(", ") || "Those of the rules that name it";

const ruleLines = ({ rules = [] }: SecretInfo, shown = rules.length): Html =>
  rules.length === 0
    ? html`None`
    : html`<ol>
          ${join(rules.slice(0, shown).map((rule) => html`<li>${formatHttpRule(rule)}</li>`))}
        </ol>
        ${andMore(rules.length, shown)}`;

const secretRow = (secret: SecretInfo, visitor: Visitor): Html =>
  html`<tr id="secret-${qualifiedName(secret.project, secret.name)}">
    <th scope="row">
      <a class="row" href="${secretPath(secret)}">${secret.name}</a>${projectNote(secret)}
    </th>
    <td class="wide">${hostsText(secret, MAX_LINES)}${andMore(secret.hosts.length, MAX_LINES)}</td>
    <td class="wide">${ruleLines(secret, MAX_LINES)}</td>
    <td class="num">${timeAgo(secret.updated_at, visitor.now)}</td>
    <td class="act">
      ${actionLink(update, secret, visitor, { look: "small" })}
      ${actionLink(remove, secret, visitor, { look: "danger small" })}
    </td>
  </tr>`;

export const SECRET_COLUMNS: SortColumns<SecretInfo> = {
  Secret: byText((secret) => secret.name),
  Hosts: byText((secret) => secret.hosts[0]),
  Changed: byTime((secret) => secret.updated_at),
};

export const secretsPage = (list: ListPage<SecretInfo>, visitor: Visitor): Html =>
  html`${pageHead({ title: "Secrets", lead: "A sandbox gets a placeholder, which becomes the value in its HTTPS requests to the secret's hosts.", actions: actionLink(create, undefined, visitor) })}
  ${searchableList(list, {
    id: "secrets",
    label: "Name or host",
    empty: emptyState(
      "No secrets yet",
      "Create one, and start sandboxes with --secret.",
      commandBox(commandLines.of("secret", "create", "NAME", "--host", "HOST"), "Or"),
    ),
    rows: table(
      "Secrets",
      ["Secret", "Hosts", "HTTP rules", "Changed", actionsHead],
      list.items.map((secret) => secretRow(secret, visitor)),
      { sorting: list.sorting },
    ),
  })}`;

type SecretUser = SecretUsers["items"][number];

export const USER_COLUMNS: SortColumns<SecretUser> = {
  Sandbox: byText((user) => user.name ?? user.sandbox_id),
  Node: byText((user) => user.node_id),
  Status: byStatus((user) => sandboxStatus(user.status)),
};

function userRow(user: SecretUser): Html {
  const { sandbox_id, name = sandbox_id, node_id, status, variables, in_header } = user;
  const places = [
    ...variables.map((variable) => `$${variable}`),
    ...(in_header ? ["a rule's header"] : []),
  ];
  return html`<tr id="sandbox-${sandbox_id}">
    <th scope="row"><a href="${sandboxPath(sandbox_id)}">${name}</a></th>
    <td>${node_id}</td>
    <td>${statusMark(sandboxStatus(status))}</td>
    <td>${places.join(", ")}</td>
  </tr>`;
}

export function secretPage(
  secret: SecretInfo,
  users: ListPage<SecretUser>,
  unanswered: SecretUsers["unanswered"],
  visitor: Visitor,
): Html {
  const actions = join(
    [update, rules, remove].map((action) => actionLink(action, secret, visitor)),
  );
  const crumb = { href: "/ui/secrets", text: "Secrets" };
  return html`${pageHead({ title: qualifiedName(secret.project, secret.name), lead: "Its rules hold in every sandbox and build.", crumb, actions })}
    <section class="card">
      ${facts([
        ["Hosts", hostsText(secret)],
        ["HTTP rules", ruleLines(secret)],
        ["Version", String(secret.version)],
        ["Changed", timeAgo(secret.updated_at, visitor.now)],
      ])}
    </section>
    <section>
      <h2>Sandboxes that use it</h2>
      ${missingNodes(unanswered)}
      ${searchableList(users, {
        id: "users",
        label: "Name, id or node",
        empty: emptyState("No sandbox uses it", "Start one with --secret."),
        rows: table(
          "Sandboxes that use it",
          ["Sandbox", "Node", "Status", "Used in"],
          users.items.map(userRow),
          { sorting: users.sorting },
        ),
      })}
    </section>`;
}
