/** Folders and files of a sandbox. */
import { isUpgraded } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { FILE_ACTIONS, findChangeObstacle } from "../actions/files.ts";
import { commandBox, emptyState, timeAgo } from "../frame/bits.ts";
import { formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { PageContext } from "../frame/layout.ts";
import { folded, noMatch, paged, searchField, sortField } from "../fragments/lists.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { commandLines } from "../models/command-lines.ts";
import { type SandboxFile, filesPath, showPath } from "../models/file-names.ts";
import type { ListPage } from "../models/paging.ts";
import { modeText, parentPath, sandboxName, sandboxPath, within } from "../models/sandboxes.ts";
import { type SortColumns, byNumber, byText, byTime } from "../models/sorting.ts";
import { type SandboxHead, sandboxHead } from "./sandbox-head.ts";

export interface FilesModel {
  readonly page: PageContext;
  readonly sandbox: SandboxHead;
  readonly id: string;
  readonly path: string;
}

export const filesTitle = ({ box }: SandboxHead): string => `Files of ${sandboxName(box)}`;

/**
 * Each read of the guest is an audit row and keeps the sandbox awake, so updates leave the files
 * alone. They replace only files that were read before a rollback or in another status.
 * @param content is absent in an update
 */
export function filesPage(sandbox: SandboxHead, address: string, content?: Html): Html {
  const { sandbox_id, status, rolled_back_at = "", asleep_since } = sandbox.box;
  const id = ["files", sandbox_id, status, rolled_back_at.replaceAll(/\D/g, "")].join("-");
  const load = html`hx-get="${address}" hx-trigger="load" hx-select="#${id}" hx-target="#${id}"
  hx-swap="outerHTML"`;
  const outdated = html`<p
    class="place"
    ${status === "RUNNING" && asleep_since === undefined ? load : nothing}
  >
    <span>The sandbox has changed. <a href="${address}">Read its files again</a></span>
  </p>`;
  return html`<div id="sandbox-head">${sandboxHead(sandbox, filesTitle(sandbox))}</div>
    <div id="${id}" ${content === undefined && html`data-unread`}>${content ?? outdated}</div>`;
}

/** Each folder of the path as a link. */
const crumbs = (id: string, path: string): Html => {
  const parts = path.split("/").filter((part) => part !== "");
  return html`<p class="path">
    <a href="${filesPath(id, "/")}">/</a>${join(
      parts.map((part, at) => {
        const to = `/${parts.slice(0, at + 1).join("/")}`;
        return at === parts.length - 1
          ? html`<b>${showPath(part)}</b>`
          : html`<a href="${filesPath(id, to)}">${showPath(part)}</a><i>/</i>`;
      }),
    )}
  </p>`;
};

const place = ({ id, path }: FilesModel, actions: Html): Html =>
  html`<div class="place">
    ${crumbs(id, path)}
    <p class="acts">${actions}</p>
  </div>`;

/** A command's arguments are UTF-8, and its box shows one line. */
const copyBox = (command: string, path: string, label: string): Html =>
  /\p{Cc}/u.test(path) ? nothing : commandBox(command, label);

const removeLink = ({ page, sandbox: { box } }: FilesModel, path: string, look: string): Html =>
  actionLink(FILE_ACTIONS.remove, { box, path }, page.visitor, {
    look,
    query: { path: showPath(path) },
  });

const row = (model: FilesModel, file: SandboxFile): Html => {
  const { page, sandbox, id, path: folder } = model;
  const name = showPath(file.name);
  const path = within(folder, file.name);
  const isFolder = file.type === "folder";
  const href = isFolder ? filesPath(id, path) : filesPath(id, path, "/view");
  // An older node lists U+FFFD for bytes that are not UTF-8, so a link may lead to another file.
  const isReachable =
    !file.name.includes("\uFFFD") ||
    isUpgraded(sandbox.nodes.find(({ node_id }) => node_id === sandbox.box.node_id));
  const isOpenable = isReachable && file.type !== "other";
  const link = file.target === undefined ? "" : ` → ${showPath(file.target)}`;
  return html`<tr>
    <th scope="row">
      ${
        !isOpenable
          ? html`${name}`
          : html`<a class="row" href="${href}">${name}${isFolder ? "/" : ""}</a>`
      }<span class="dim">${link}</span>
    </th>
    <td class="num">${file.type === "file" ? formatSize(file.size_bytes) : ""}</td>
    <td><code>${modeText(file.mode, isFolder)}</code></td>
    <td class="num">${timeAgo(file.modified_at, page.now)}</td>
    <td class="act">
      ${
        !isOpenable
          ? nothing
          : html`<a class="btn small" href="${filesPath(id, path, "/download")}" download
              >Download<span class="vh"> ${name}</span></a
            >`
      }
      ${isReachable ? removeLink(model, path, "danger small") : html`<span class="dim">Upgrade its node, or use the terminal</span>`}
    </td>
  </tr>`;
};

const HEADS = ["Name", "Size", "Rights", "Changed", actionsHead];

export const FILE_COLUMNS: SortColumns<SandboxFile> = {
  Name: byText((file) => file.name),
  Size: byNumber((file) => (file.type === "file" ? file.size_bytes : undefined)),
  Changed: byTime((file) => file.modified_at),
};

/** The files are the last field, so that all others are known when the first file arrives. */
const uploadForm = ({ page, id, path }: FilesModel): Html =>
  html`<form
    class="card form upload"
    method="post"
    action="${sandboxPath(id, "/files")}"
    enctype="multipart/form-data"
    data-upload
  >
    <input type="hidden" name="csrf_token" value="${page.token}" />
    <input type="hidden" name="path" value="${showPath(path)}" />
    <div class="field">
      <label for="upload">Upload files to this folder</label
      ><input id="upload" name="file" type="file" multiple required aria-describedby="h-upload" />
      <p class="hint" id="h-upload">They replace files of the same names</p>
    </div>
    <div data-progress hidden>
      <progress max="100" value="0" aria-label="Sent"></progress>
      <p class="hint" role="status"></p>
    </div>
    <div class="acts"><button type="submit" class="btn primary">Upload</button></div>
  </form>`;

const folderForm = ({ id, path }: FilesModel, fields: Html): Html =>
  html`<form class="filter" method="get" action="${sandboxPath(id, "/files")}">
    <label for="folder" class="vh">Folder</label
    ><input
      id="folder"
      name="path"
      value="${showPath(path)}"
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
    />${fields}<button type="submit" class="btn">Go</button>
  </form>`;

export const unreadablePath = (model: FilesModel, reason: string): Html =>
  html`${place(model, nothing)}${folderForm(model, nothing)}
    <p class="err" role="alert">${reason}</p>`;

export function folderContent(model: FilesModel, files: ListPage<SandboxFile>): Html {
  const { page, sandbox, id, path } = model;
  const isReadOnly = findChangeObstacle(sandbox.box, page.visitor) !== undefined;
  const { sorting } = files;
  const up = parentPath(path);
  const rows = files.items.map((file) => row(model, file));
  const actions = html`${up === undefined ? nothing : html`<a class="btn small" href="${filesPath(id, up)}">Up</a>`}<a
      class="btn small"
      href="${filesPath(id, path, "/download")}"
      download
      >Download all</a
    >`;
  const form = folderForm(
    model,
    join([searchField("text", "Name", files.text), sortField(sorting)]),
  );
  return html`${place(model, actions)}${folded(form, files.text !== "")}
  ${
    rows.length === 0
      ? files.text !== ""
        ? noMatch(filesPath(id, path), sorting)
        : emptyState("This folder is empty", isReadOnly ? "" : "Upload files to it below.")
      : paged(files, html`<div class="files">${table("Files", HEADS, rows, { sorting })}</div>`)
  }
  ${
    isReadOnly
      ? html`<p class="sub">The sandbox does not run, so its files cannot be changed.</p>`
      : html`<section>${uploadForm(model)}</section>`
  }
  ${copyBox(commandLines.copyFrom(id, path), path, "Download")}
  ${isReadOnly ? nothing : copyBox(commandLines.copyTo(id, path), path, "Upload")}`;
}

/** @param text is undefined if the file is not text */
export function fileContent(model: FilesModel, text: string | undefined, isCut: boolean): Html {
  const { id, path } = model;
  const actions = html`<a class="btn primary" href="${filesPath(id, path, "/download")}" download
      >Download</a
    ><a class="btn" href="${filesPath(id, parentPath(path) ?? "/")}">Its folder</a
    >${removeLink(model, path, "danger")}`;
  return html`${place(model, actions)}
    <section>
      ${
        text === undefined
          ? emptyState("This file is not text", "Download it to look at it.")
          : html`<pre class="file" tabindex="0" aria-label="Content">${`\n${text}`}</pre>`
      }
      ${isCut && text !== undefined ? html`<p class="pager">Only the beginning is shown.</p>` : nothing}
    </section>
    ${copyBox(commandLines.copyFrom(id, path), path, "Download")}`;
}
