/** Reports that ask all nodes: why something is kept or not ready, and who uses it. */
import { isAppError } from "../../domain/index.ts";
import type { ArtifactWhy, RuntimeRefList, TemplateWhy } from "../../domain/index.ts";
import { shortList, count, formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { nodeStatus, status } from "../frame/status.ts";
import { phaseWord } from "../models/jobs.ts";
import { notReady } from "../models/replicas.ts";
import { sentence } from "../models/templates.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { andMore } from "./lists.ts";
import { table } from "./tables.ts";
import type { Visitor } from "../frame/visitor.ts";
import { createNames } from "../models/lookups.ts";
import type { Names } from "../models/names.ts";

/** A refusal takes only the report's place, so the rest of the page stays. */
async function report<T>(id: string, read: () => Promise<T>, show: (found: T) => Html) {
  const content = await Promise.try(read).then(show, (error: unknown) => {
    if (!isAppError(error)) throw error;
    return html`<p class="err">${sentence(error.message)}</p>`;
  });
  return html`<div class="answer" id="${id}">${content}</div>`;
}

const silent = (nodes: readonly { node_id: string; reason: string }[]): Html =>
  join(
    nodes.map(
      ({ node_id, reason }) =>
        html`<p class="err">
          No response from ${node_id}: ${reason}. Its references still count.
        </p>`,
    ),
  );

const resourcePath = (kind: "template" | "snapshot" | "job", id: string): string =>
  `/ui/${kind}s/${encodeURIComponent(id)}`;

/** Rows of a table, and ids in one of its cells. The JSON has all of them. */
const MAX_LISTED = { rows: 100, users: 20, ids: 20 };

/** Explains why an artifact is kept: its references, and the nodes that have it. */
const artifactReport = (why: ArtifactWhy, names: Names, now: number): Html =>
  html`<p class="lead">
      It is still here: ${why.why}.
      ${why.references.length > 0 ? nothing : html`Goes ${timeAgo(why.kept_until, now)}.`}
    </p>
    ${
      why.references.length === 0
        ? nothing
        : table(
            "References",
            ["What", "Name", "Status", "Why"],
            why.references.slice(0, MAX_LISTED.rows).map(
              (reference) =>
                html`<tr id="reference-${reference.id}">
                  <td>${reference.kind}</td>
                  <th scope="row">
                    <a href="${resourcePath(reference.kind, reference.id)}"
                      >${reference.kind === "job" ? reference.id : names.template(reference.id)}</a
                    >
                  </th>
                  <td>${statusMark(status(reference.status))}</td>
                  <td>${reference.why}</td>
                </tr>`,
            ),
          )
    }
    ${andMore(why.references.length, MAX_LISTED.rows)}
    ${
      why.nodes.length === 0
        ? html`<p>No node has a copy.</p>`
        : table(
            "Copies",
            ["Node", "Copy", "Replicas", "Sandboxes"],
            why.nodes.map(
              (node) =>
                html`<tr id="copy-${node.node_id}">
                  <th scope="row">
                    <a href="/ui/nodes/${node.node_id}">${node.node_id}</a>
                    ${node.is_member ? nothing : html`<span class="sub">removed</span>`}
                    ${node.healthy ? nothing : statusMark(status("UNHEALTHY"))}
                  </th>
                  <td>${node.holding}${node.is_removing ? ", being removed" : ""}</td>
                  <td>${links(node.replicas, names)}</td>
                  <td>
                    ${
                      node.runtime_ref_count === 0
                        ? "–"
                        : `${node.runtime_ref_count}: ${node.sandboxes.slice(0, MAX_LISTED.ids).map(names.sandbox).join(", ")}`
                    }
                  </td>
                </tr>`,
            ),
          )
    }`;

const links = (ids: readonly string[], names: Names): Html =>
  ids.length === 0
    ? html`–`
    : join([
        ...ids
          .slice(0, MAX_LISTED.ids)
          .map((id) => html`<div><a href="/ui/templates/${id}">${names.template(id)}</a></div>`),
        andMore(ids.length, MAX_LISTED.ids),
      ]);

/**
 * Explains why a template or snapshot is not ready on some nodes, and what prevents its deletion.
 */
const templateReport = (why: TemplateWhy, names: Names): Html =>
  html`<p class="lead">${notReady(why)}</p>
    ${
      why.status === "FAILED" && why.last_error !== ""
        ? html`<p class="err">${why.last_error}</p>`
        : nothing
    }
    ${silent(why.unanswered)}
    ${
      why.nodes.every((node) => node.ready)
        ? nothing
        : table(
            "Nodes without a ready replica",
            ["Node", "Why", "State", "Disk", "Root filesystem"],
            why.nodes
              .filter((node) => !node.ready)
              .map(
                (node) =>
                  html`<tr id="unready-${node.node_id}">
                    <th scope="row"><a href="/ui/nodes/${node.node_id}">${node.node_id}</a></th>
                    <td class="wide">
                      ${node.why}
                      ${
                        node.error_message === ""
                          ? nothing
                          : html`<div class="err">${node.error_message}</div>`
                      }
                    </td>
                    <td>
                      ${statusMark(nodeStatus(node))}
                      <div class="sub">
                        ${node.phase === "" ? "" : `${phaseWord(node.phase)} · `}${node.driver} ·
                        compat ${status(node.compat_status).word}
                      </div>
                    </td>
                    <td>${node.storage_mode}, ${formatSize(node.free_bytes)} free</td>
                    <td>${node.holds_artifact ? "here" : "not here"}</td>
                  </tr>`,
              ),
          )
    }
    ${
      why.references.length === 0
        ? html`<p>It can be deleted.</p>`
        : html`<p>
            In the way of its deletion:
            ${shortList(
              why.references.map(
                ({ kind, id, node_id }) =>
                  `${kind} ${kind === "sandbox" ? names.sandbox(id) : id}${node_id === "" ? "" : ` on ${node_id}`}`,
              ),
            )}.
          </p>`
    }`;

const SOURCES = { driver: "this daemon", runtime: "another runtime" } as const;

/** Sandboxes that use a template or snapshot, with node, state and generation. */
const refTable = (list: RuntimeRefList, names: Names, now: number): Html =>
  html`${silent(list.unanswered)}
  ${
    list.count === 0
      ? html`<p>No sandbox uses it.</p>`
      : html`<p class="lead">
          ${count(list.count, "sandbox", "sandboxes")} ${list.count === 1 ? "uses" : "use"} it,
          whether running, paused or
          stopped${list.items.length < list.count ? `; the first ${list.items.length} are shown` : ""}.
        </p>`
  }
  ${
    list.items.length === 0
      ? nothing
      : table(
          "Users",
          ["Sandbox", "Node", "Reference", "Generation", "Since", "Last seen"],
          list.items.map(
            (ref) =>
              html`<tr id="ref-${ref.node_id}-${ref.id}">
                <th scope="row">
                  ${ref.source === "driver" ? html`<a class="name" href="/ui/sandboxes/${encodeURIComponent(ref.sandbox_id)}">${names.sandbox(ref.sandbox_id)}</a>` : html`<span class="name">${ref.sandbox_id}</span>`}
                </th>
                <td><a href="/ui/nodes/${ref.node_id}">${ref.node_id}</a></td>
                <td>
                  ${statusMark(status(ref.status))}
                  <div class="sub">${ref.binding_type}, reported by ${SOURCES[ref.source]}</div>
                  ${
                    ref.last_error === "" ? nothing : html`<div class="err">${ref.last_error}</div>`
                  }
                </td>
                <td>${ref.sandbox_gen}</td>
                <td>${timeAgo(ref.attached_at, now)}</td>
                <td>${timeAgo(ref.last_seen_at, now)}</td>
              </tr>`,
          ),
        )
  }`;

export const artifactWhy = (id: string, { services, now }: Visitor): Html =>
  report(
    `why-${id}`,
    () => services.artifacts.explain(id),
    (why) => artifactReport(why, createNames(services), now),
  );

export const templateWhy = (id: string, { services }: Visitor): Html =>
  report(
    `why-${id}`,
    () => services.templates.explain(id),
    (why) => templateReport(why, createNames(services)),
  );

/** @param id of a template or snapshot */
export const templateUsers = (id: string, { services, now }: Visitor): Html =>
  report(
    `refs-${id}`,
    () => services.refs.list(id, MAX_LISTED.users),
    (list) =>
      html`${refTable(list, createNames(services), now)}
      ${list.count > MAX_LISTED.users && html`<p class="pager"><a href="/ui/sandboxes?template=${id}">Show all</a></p>`}`,
  );
