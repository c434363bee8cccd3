/** Pages that show, download and upload the files of a sandbox. */
import type { Hono } from "hono";
import {
  AppError,
  attachment,
  createLinkResolver,
  describeFileName,
  isAppError,
} from "../../domain/index.ts";
import { fetchFileInfo } from "../actions/files.ts";
import type { Html } from "../frame/html.ts";
import { type SandboxFile, filesPath, parsePath, showPath } from "../models/file-names.ts";
import { takeListPage } from "../models/paging.ts";
import { decodeText, within } from "../models/sandboxes.ts";
import {
  FILE_COLUMNS,
  type FilesModel,
  fileContent,
  filesPage,
  filesTitle,
  folderContent,
  unreadablePath,
} from "../pages/sandbox-files.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { assertToken, catchRefusal, leaveAuditToApi } from "./form-requests.ts";
import { fetchSandbox } from "./sandbox-calls.ts";
import { readHead } from "./sandboxes.ts";

/** Size of the part of a file that a page shows. */
const VIEW_BYTES = 256 * 1024;
const FILE_ROWS = 100;
const BYTES = "application/octet-stream";
const READ = "GET /v1/sandboxes/{id}/files";

const readPlace = (c: UiContext) => ({
  id: c.req.param("id") ?? "",
  path: parsePath(c.req.query("path")),
});

/** Reads the beginning of a stream, and ends it. */
async function beginning(body: ReadableStream<Uint8Array> | null): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let size = 0;
  const reader = body?.getReader();
  while (reader !== undefined && size <= VIEW_BYTES) {
    const { done, value } = await reader.read();
    if (done) break;
    parts.push(value);
    size += value.length;
  }
  await reader?.cancel().catch(() => undefined);
  return Buffer.concat(parts);
}

/** Shows what `read` gets from the guest, or the reason for its failure, below the live heading. */
async function showFiles<T>(
  ui: Ui,
  c: UiContext,
  read: () => Promise<T>,
  render: (model: FilesModel, result: T) => Html,
): Promise<Response> {
  leaveAuditToApi(c);
  const result = c.get("visitor").isUpdate ? undefined : await catchRefusal(read);
  if (isAppError(result, "forbidden")) throw result;
  // After the read, which may have resumed the sandbox.
  const sandbox = readHead(c, await fetchSandbox(c));
  const model = { ...readPlace(c), page: ui.pageContext(c), sandbox };
  const content = isAppError(result)
    ? unreadablePath(model, result.message)
    : result === undefined
      ? undefined
      : render(model, result);
  const view = {
    title: filesTitle(sandbox),
    tone: "idle",
    section: "sandboxes",
    extras: ["sandboxScript"],
    body: filesPage(sandbox, pagePath(c), content),
  } as const;
  return ui.show(c, view, isAppError(result) ? result.row.status : undefined);
}

export function registerSandboxFiles(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/sandboxes/:id/files", (c) => {
    const { id, path } = readPlace(c);
    const route = "GET /v1/sandboxes/{id}/files/list";
    const read = () =>
      c.get("visitor").call<{ items: SandboxFile[] }>({ route, params: { id }, query: { path } });
    return showFiles(ui, c, read, (model, { items }) => {
      const options = { columns: FILE_COLUMNS, rows: FILE_ROWS };
      const files = takeListPage(items, pagePath(c), ({ name }) => [showPath(name)], options);
      return folderContent(model, files);
    });
  });
  app.get("/sandboxes/:id/files/view", (c) => {
    const { id, path } = readPlace(c);
    const request = { route: READ, params: { id }, query: { path } } as const;
    const read = async () => beginning((await c.get("visitor").send(request)).body);
    return showFiles(ui, c, read, (model, bytes) =>
      fileContent(model, decodeText(bytes.subarray(0, VIEW_BYTES)), bytes.length > VIEW_BYTES),
    );
  });
  app.get("/sandboxes/:id/files/download", download);
  app.post(ui.uploadPath("/sandboxes/:id/files"), (c) => takeFiles(ui, c));
}

async function download(c: UiContext): Promise<Response> {
  const [visitor, { id, path }] = [c.get("visitor"), readPlace(c)];
  // A stream may name any address as its page.
  if (visitor.isUpdate) return c.body(null);
  leaveAuditToApi(c);
  const { type, target } = await fetchFileInfo(visitor, id, path);
  const isFolder = type === "folder";
  // The archive of a link would have only the link.
  const follow = createLinkResolver((part) => fetchFileInfo(visitor, id, part));
  const source = isFolder && target !== undefined ? await follow(path) : path;
  const query = { path: source, archive: isFolder ? "true" : undefined };
  const { signal } = c.req.raw;
  const response = await visitor.send({ route: READ, params: { id }, query }, { signal });
  const name = describeFileName(path.slice(path.lastIndexOf("/") + 1)) || id;
  const headers = {
    "content-type": isFolder ? "application/x-tar" : BYTES,
    "content-disposition": attachment(isFolder ? `${name}.tar` : name),
  };
  if (c.req.method !== "HEAD") return new Response(response.body, { headers });
  // A body that nobody reads would keep the guest of a stopped sandbox running.
  await response.body?.cancel();
  return new Response(null, { headers });
}

/** The last part of a file's name: some browsers send its folders as well. */
const baseName = (name: string): string => {
  const base = name.slice(name.lastIndexOf("/") + 1);
  if (!["", ".", ".."].includes(base) && !base.includes("\0")) return base;
  throw new AppError("invalid_request", `${JSON.stringify(name)} is not the name of a file`);
};

function decodeName(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    throw new AppError("invalid_request", `${JSON.stringify(name)} is not an encoded name`);
  }
}

/** Writes each file while it arrives. */
async function takeFiles(ui: Ui, c: UiContext): Promise<Response> {
  const { id } = readPlace(c);
  const form = await ui.openForm(c.req.raw);
  try {
    assertToken(c, form.fields["csrf_token"]);
    leaveAuditToApi(c);
    const isFromScript = form.fields["names"] === "encoded";
    const decode = isFromScript ? decodeName : String;
    const folder = parsePath(form.fields["path"]);
    let number = 0;
    for await (const { name, content } of form.files()) {
      const query = { path: within(folder, baseName(decode(name))) };
      await c
        .get("visitor")
        .call(
          { route: "PUT /v1/sandboxes/{id}/files", params: { id }, query },
          { content: { type: BYTES, bytes: ReadableStream.from<Uint8Array>(content) } },
        );
      number += 1;
    }
    if (number === 0) throw new AppError("invalid_request", "choose at least one file");
    ui.notify(c, "The upload is complete.");
    // The script would follow a redirect, and so use up the notice and read the folder twice.
    const location = filesPath(id, folder);
    return isFromScript ? c.body(null, 204, { location }) : c.redirect(location, 303);
  } finally {
    await form.close();
  }
}
