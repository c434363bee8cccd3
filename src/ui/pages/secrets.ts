/** The list of secrets, and the requests of a sandbox. */
import { type LoggedRequest, type SecretInfo, qualifiedName } from "../../domain/index.ts";
import {
  commandBox,
  confirmLink,
  emptyState,
  pageHead,
  projectNote,
  timeAgo,
} from "../fragments/bits.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { type Html, html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sandboxPath } from "../models/sandboxes.ts";

export const secretPath = ({ project, name }: SecretInfo, action: string): string =>
  `/ui/secrets/${encodeURIComponent(qualifiedName(project, name))}/${action}`;

const secretRow = (secret: SecretInfo, now: number): Html =>
  html`<tr>
    <th scope="row"><span class="name">${secret.name}</span>${projectNote(secret)}</th>
    <td>${secret.hosts.join(", ") || "Those of the rules that name it"}</td>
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
          ["Secret", "Hosts", "Changed", actionsHead],
          items.map((secret) => secretRow(secret, now)),
        )
  }`;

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
    <td>${request.rule ?? ""}</td>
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
