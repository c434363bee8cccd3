/**
 * Reports that need requests to other nodes, and are therefore loaded after the page: why something
 * is kept or not ready, and who uses it. Ids: `why-ID` and `refs-ID`.
 */
import type { ArtifactWhy, RuntimeRefList, TemplateWhy } from "../../domain/index.ts";
import { count, formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { nodeStatus, status } from "../frame/status.ts";
import { notReady, phaseWord } from "../models/templates.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { shortList } from "../models/redo.ts";
import { andMore } from "./lists.ts";
import { table } from "./tables.ts";
import type { Names } from "../models/names.ts";

const loadLink = (id: string, path: string, text: string): Html =>
  html`<a href="${path}" hx-get="${path}" hx-select="#${id}" hx-target="#${id}" hx-swap="outerHTML"
    >${text}</a
  >`;

/** An element that loads its content by itself. Without script it is a link to the report. */
export const lazy = (id: string, path: string, text: string): Html =>
  html`<div
    id="${id}"
    hx-get="${path}"
    hx-trigger="load"
    hx-select="#${id}"
    hx-target="this"
    hx-swap="outerHTML"
  >
    <p><a href="${path}">${text}</a></p>
  </div>`;

/** An element that loads its content on request. */
export const onDemand = (id: string, path: string, text: string): Html =>
  html`<div id="${id}" hx-morph-skip><p>${loadLink(id, path, text)}</p></div>`;

/** A loaded report. Live updates of the page leave it unchanged. */
const report = (id: string, path: string, content: Html): Html =>
  html`<div class="answer" id="${id}" hx-morph-skip>
    ${content}
    <p class="pager">${loadLink(id, path, "Check again")}</p>
  </div>`;

export const errorReport = (id: string, path: string, why: string): Html =>
  report(id, path, html`<p class="err">${why}</p>`);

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
const MAX_LISTED = { rows: 100, ids: 20 };

/** Explains why an artifact is kept: its references, and the nodes that have it. */
export const artifactWhy = (why: ArtifactWhy, path: string, names: Names, now: number): Html =>
  report(
    `why-${why.artifact_id}`,
    path,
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
                  html`<tr>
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
                  html`<tr>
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
      }`,
  );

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
export const templateWhy = (why: TemplateWhy, path: string, names: Names): Html =>
  report(
    `why-${why.template_id}`,
    path,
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
                    html`<tr>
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
      }`,
  );

const SOURCES = { driver: "this daemon", runtime: "another runtime" } as const;

/** Sandboxes that use a template or snapshot, with node, state and generation. */
export const refTable = (
  id: string,
  list: RuntimeRefList,
  path: string,
  names: Names,
  now: number,
): Html =>
  report(
    `refs-${id}`,
    path,
    html`${silent(list.unanswered)}
    ${
      list.count === 0
        ? html`<p>No sandbox uses it.</p>`
        : html`<p class="lead">
            ${count(list.count, "sandbox", "sandboxes")} ${list.count === 1 ? "runs" : "run"} on
            it${Math.min(list.items.length, MAX_LISTED.rows) < list.count ? `; the first ${Math.min(list.items.length, MAX_LISTED.rows)} are shown` : ""}.
          </p>`
    }
    ${
      list.items.length === 0
        ? nothing
        : table(
            "Users",
            ["Sandbox", "Node", "State", "Generation", "Since", "Last seen"],
            list.items.slice(0, MAX_LISTED.rows).map(
              (ref) =>
                html`<tr>
                  <th scope="row">
                    <span class="name" title="${ref.sandbox_id}"
                      >${names.sandbox(ref.sandbox_id)}</span
                    >
                  </th>
                  <td><a href="/ui/nodes/${ref.node_id}">${ref.node_id}</a></td>
                  <td>
                    ${statusMark(status(ref.status))}
                    <div class="sub">${ref.binding_type}, reported by ${SOURCES[ref.source]}</div>
                    ${
                      ref.last_error === ""
                        ? nothing
                        : html`<div class="err">${ref.last_error}</div>`
                    }
                  </td>
                  <td>${ref.sandbox_gen}</td>
                  <td>${timeAgo(ref.attached_at, now)}</td>
                  <td>${timeAgo(ref.last_seen_at, now)}</td>
                </tr>`,
            ),
          )
    }`,
  );
