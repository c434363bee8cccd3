/** Folders and files of a sandbox. */
import { isUpgraded } from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { formFields, submitButton, type PageContext } from "../frame/layout.ts";
import { commandBox, confirmLink, emptyState, timeAgo } from "../frame/bits.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { commandLines } from "../models/command-lines.ts";
import { showPath } from "../models/file-names.ts";
import { modeText, parentPath, sandboxName, sandboxPath, within } from "../models/sandboxes.ts";
import { folded, noMatch, paged, searchField, sortField } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byText, byTime } from "../models/sorting.ts";
import { type SandboxHead, sandboxHead } from "./sandbox-head.ts";

/** A file as the API describes it. */
export interface SandboxFile {
  readonly name: string;
  readonly path: string;
  readonly type: "file" | "folder" | "other";
  readonly size_bytes: number;
  readonly mode: number;
  readonly modified_at: string;
  readonly target?: string;
}

/** Address of a page about a path. */
export const filesPath = (id: string, path: string, action = ""): string =>
  `${sandboxPath(id, `/files${action}`)}?${new URLSearchParams({ path: showPath(path) }).toString()}`;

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

export const filesTitle = ({ box }: SandboxHead): string => `Files of ${sandboxName(box)}`;

const head = (sandbox: SandboxHead, id: string, path: string, actions: Html): Html =>
  html`<div id="sandbox-head">${sandboxHead(sandbox, filesTitle(sandbox))}</div>
    <div class="place">
      ${crumbs(id, path)}
      <p class="acts">${actions}</p>
    </div>`;

/** The disk of a stopped sandbox can only be read. */
const isReadOnly = ({ box }: SandboxHead): boolean => box.status === "STOPPED";

/** A command's arguments are UTF-8, and its box shows one line. */
const copyBox = (command: string, path: string, label: string): Html =>
  /\p{Cc}/u.test(path) ? nothing : commandBox(command, label);

const row = ({ page, sandbox, id, path: folder }: FolderModel, file: SandboxFile): Html => {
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
      ${isReachable ? nothing : html`<span class="dim">Upgrade its node, or use the terminal</span>`}
      ${isReadOnly(sandbox) || !isReachable ? nothing : confirmLink(filesPath(id, path, "/remove"), "Remove", "danger small")}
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
const uploadForm = (page: PageContext, id: string, path: string): Html =>
  html`<form
    class="card form upload"
    method="post"
    action="${sandboxPath(id, "/files")}"
    enctype="multipart/form-data"
    data-upload
  >
    ${formFields(page)}<input type="hidden" name="path" value="${showPath(path)}" />
    <div class="field">
      <label for="upload">Upload files to this folder</label
      ><input id="upload" name="file" type="file" multiple required aria-describedby="h-upload" />
      <p class="hint" id="h-upload">They replace files of the same names</p>
    </div>
    <div data-progress hidden>
      <progress max="100" value="0" aria-label="Sent"></progress>
      <p class="hint" role="status"></p>
    </div>
    <div class="acts">${submitButton(page, "Upload", "primary")}</div>
  </form>`;

export interface FolderModel {
  readonly page: PageContext;
  readonly sandbox: SandboxHead;
  /** Name or id of the sandbox. */
  readonly id: string;
  readonly path: string;
  readonly files: ListPage<SandboxFile>;
  /** Why the folder cannot be listed. */
  readonly problem: string | undefined;
}

export function folderPage(model: FolderModel): Html {
  const { page, sandbox, id, path, files, problem } = model;
  const isStopped = isReadOnly(sandbox);
  const { sorting } = files;
  const up = parentPath(path);
  const rows = files.items.map((file) => row(model, file));
  const actions = html`${up === undefined ? nothing : html`<a class="btn small" href="${filesPath(id, up)}">Up</a>`}<a
      class="btn small"
      href="${filesPath(id, path, "/download")}"
      download
      >Download all</a
    >`;
  const form = html`<form class="filter" method="get" action="${sandboxPath(id, "/files")}">
    <label for="folder" class="vh">Folder</label
    ><input
      id="folder"
      name="path"
      value="${showPath(path)}"
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
    />${searchField("text", "Name", files.text)}${sortField(sorting)}<button
      type="submit"
      class="btn"
    >
      Go
    </button>
  </form>`;
  if (problem !== undefined)
    return html`${head(sandbox, id, path, nothing)}${form}
      <p class="err" role="alert">${problem}</p>`;
  return html`${head(sandbox, id, path, actions)}${folded(form, files.text !== "")}
  ${
    rows.length === 0
      ? files.text !== ""
        ? noMatch(filesPath(id, path), sorting)
        : emptyState("This folder is empty", isStopped ? "" : "Upload files to it below.")
      : paged(files, html`<div class="files">${table("Files", HEADS, rows, { sorting })}</div>`)
  }
  ${
    isStopped
      ? html`<p class="sub">The sandbox is stopped. Start it to change its files.</p>`
      : html`<section>${uploadForm(page, id, path)}</section>`
  }
  ${copyBox(commandLines.copyFrom(id, path), path, "Download")}
  ${isStopped ? nothing : copyBox(commandLines.copyTo(id, path), path, "Upload")}`;
}

export interface FileModel {
  readonly sandbox: SandboxHead;
  readonly id: string;
  readonly path: string;
  /** Undefined if it is not text. */
  readonly text: string | undefined;
  /** Only the beginning is shown. */
  readonly isCut: boolean;
}

const fileActions = (sandbox: SandboxHead, id: string, path: string): Html =>
  html`<a class="btn primary" href="${filesPath(id, path, "/download")}" download>Download</a
    ><a class="btn" href="${filesPath(id, parentPath(path) ?? "/")}">Its folder</a
    >${isReadOnly(sandbox) ? nothing : confirmLink(filesPath(id, path, "/remove"), "Remove", "danger")}`;

export const filePage = ({ sandbox, id, path, text, isCut }: FileModel): Html =>
  html`${head(sandbox, id, path, fileActions(sandbox, id, path))}
    <section>
      ${
        text === undefined
          ? emptyState("This file is not text", "Download it to look at it.")
          : html`<pre class="file" tabindex="0" aria-label="Content">${text}</pre>`
      }
      ${isCut && text !== undefined ? html`<p class="pager">Only the beginning is shown.</p>` : nothing}
    </section>
    ${copyBox(commandLines.copyFrom(id, path), path, "Download")}`;
