/** The list of secrets, one secret, and the requests of a sandbox. */
import {
  type LoggedRequest,
  type SecretInfo,
  type SecretUsers,
  formatHttpRule,
  qualifiedName,
} from "../../domain/index.ts";
import {
  commandBox,
  confirmLink,
  emptyState,
  facts,
  missingNodes,
  pageHead,
  projectNote,
  timeAgo,
} from "../fragments/bits.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { type Html, html, join } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";

export const secretPath = ({ project, name }: SecretInfo, action?: string): string =>
  `/ui/secrets/${encodeURIComponent(qualifiedName(project, name))}${action === undefined ? "" : `/${action}`}`;

const hostsText = ({ hosts }: SecretInfo): string =>
  hosts.join(", ") || "Those of the rules that name it";

const ruleLines = ({ rules = [] }: SecretInfo): Html =>
  rules.length === 0
    ? html`None`
    : join(rules.map((rule) => html`<div>${formatHttpRule(rule)}</div>`));

const secretRow = (secret: SecretInfo, now: number): Html =>
  html`<tr>
    <th scope="row">
      <a class="name" href="${secretPath(secret)}">${secret.name}</a>${projectNote(secret)}
    </th>
    <td>${hostsText(secret)}</td>
    <td>${ruleLines(secret)}</td>
    <td class="num">${timeAgo(secret.updated_at, now)}</td>
    <td class="act">
      <a class="btn small" href="${secretPath(secret, "update")}">New value</a>
      ${confirmLink(secretPath(secret, "delete"), "Delete", "danger small")}
    </td>
  </tr>`;

export const secretsPage = (items: readonly SecretInfo[], now: number): Html =>
  html`${pageHead({ title: "Secrets", lead: "A sandbox gets a placeholder, which becomes the value in its HTTPS requests to the secret's hosts.", actions: html`<a class="btn primary" href="/ui/new-secret">New secret</a>` })}
  ${
    items.length === 0
      ? emptyState(
          "No secrets yet",
          "Create one, and start sandboxes with --secret.",
          commandBox(commandLines.of("secret", "create", "NAME", "--host", "HOST"), "Or"),
        )
      : table(
          "Secrets",
          ["Secret", "Hosts", "HTTP rules", "Changed", actionsHead],
          items.map((secret) => secretRow(secret, now)),
        )
  }`;

function userRow(user: SecretUsers["items"][number]): Html {
  const { sandbox_id, name = sandbox_id, node_id, status, variables, in_header } = user;
  const places = [
    ...variables.map((variable) => `$${variable}`),
    ...(in_header ? ["a rule's header"] : []),
  ];
  return html`<tr>
    <th scope="row"><a href="${sandboxPath(sandbox_id)}">${name}</a></th>
    <td>${node_id}</td>
    <td>${status}</td>
    <td>${places.join(", ")}</td>
  </tr>`;
}

export function secretPage(secret: SecretInfo, users: SecretUsers, now: number): Html {
  const actions = html`<a class="btn" href="${secretPath(secret, "update")}">New value</a>
    <a class="btn" href="${secretPath(secret, "rules")}">Change rules</a>
    ${confirmLink(secretPath(secret, "delete"), "Delete", "danger")}`;
  const crumb = { href: "/ui/secrets", text: "Secrets" };
  return html`${pageHead({ title: qualifiedName(secret.project, secret.name), lead: "Its rules hold in every sandbox and build.", crumb, actions })}
    <section class="card">
      ${facts([
        ["Hosts", hostsText(secret)],
        ["HTTP rules", ruleLines(secret)],
        ["Version", String(secret.version)],
        ["Changed", timeAgo(secret.updated_at, now)],
      ])}
    </section>
    ${missingNodes(users.unanswered)}
    ${
      users.items.length === 0
        ? emptyState("No sandbox uses it", "Start one with --secret.")
        : table(
            "Sandboxes that use it",
            ["Sandbox", "Node", "Status", "Used in"],
            users.items.map(userRow),
          )
    }`;
}

const requestRow = (request: LoggedRequest, now: number): Html =>
  html`<tr>
    <th scope="row">
      ${request.method} ${request.host}
      <div class="sub">${request.path}</div>
    </th>
    <td>
      ${request.status || "No response"}
      <div class="sub">${request.error ?? ""}</div>
    </td>
    <td>
      ${formatSize(request.sent_bytes)} out, ${formatSize(request.received_bytes)} in
      <div class="sub">
        ${request.response_changes ? `Response ${request.response_changes.join(" and ")}` : ""}
      </div>
    </td>
    <td>
      ${request.rule ?? ""}
      <div class="sub">${request.rule_text ?? ""}</div>
    </td>
    <td>${request.secrets.join(", ")}</td>
    <td class="num">${timeAgo(request.time, now)}</td>
  </tr>`;

export const requestsPage = (id: string, items: readonly LoggedRequest[], now: number): Html =>
  html`${pageHead({ title: `Requests of ${id}`, lead: "Its latest requests to hosts with a secret or an HTTP rule.", actions: html`<a class="btn" href="${sandboxPath(id)}">Back to the sandbox</a>` })}
  ${
    items.length === 0
      ? emptyState("No requests yet", "A request is listed when its response has ended.")
      : table(
          "Requests",
          ["Request", "Status", "Bytes", "Rule", "Secrets", "Sent"],
          items.toReversed().map((request) => requestRow(request, now)),
        )
  }`;
