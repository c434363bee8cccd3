/** Pages that show, download and upload the files of a sandbox. */
import type { Hono } from "hono";
import {
  AppError,
  attachment,
  createLinkResolver,
  describeFileName,
  isAppError,
} from "../../domain/index.ts";
import { parsePath, showPath } from "../models/file-names.ts";
import { commandLines } from "../models/command-lines.ts";
import { parentPath, decodeText, within } from "../models/sandboxes.ts";
import {
  FILE_COLUMNS,
  filePage,
  filesPath,
  filesTitle,
  folderPage,
  type SandboxFile,
} from "../pages/sandbox-files.ts";
import { act, showConfirmation } from "./actions.ts";
import { assertToken } from "./form-requests.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { callApi, fetchSandbox } from "./sandbox-calls.ts";
import { createSubmissions } from "./submissions.ts";
import { takeListPage } from "../models/paging.ts";
import { pagePath } from "./addresses.ts";
import { readHead } from "./sandboxes.ts";

/** Size of the part of a file that a page shows. */
const VIEW_BYTES = 256 * 1024;
const FILE_ROWS = 100;
const PATH_ERRORS = ["file_not_found", "file_failed", "invalid_request"];
const BYTES = "application/octet-stream";

const query = (path: string, more: Record<string, string> = {}): string =>
  `?${new URLSearchParams({ path, ...more }).toString()}`;
const sandboxIdParam = (c: UiContext): string => c.req.param("id") ?? "";
const pathIn = (c: UiContext): string => parsePath(c.req.query("path"));

async function fetchFileInfo(ui: Ui, c: UiContext, path: string): Promise<SandboxFile> {
  const response = await callApi(ui, c, sandboxIdParam(c), { path: `/files/info${query(path)}` });
  return (await response.json()) as SandboxFile;
}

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

export function registerSandboxFiles(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/sandboxes/:id/files", (c) => showFolder(ui, c));
  app.post(ui.uploadPath("/sandboxes/:id/files"), (c) => takeFiles(ui, c));
  app.get("/sandboxes/:id/files/view", async (c) => {
    const [id, path] = [sandboxIdParam(c), pathIn(c)];
    const response = await callApi(ui, c, id, { path: `/files${query(path)}` });
    const bytes = await beginning(response.body);
    const text = decodeText(bytes.subarray(0, VIEW_BYTES));
    const sandbox = readHead(ui, c, await fetchSandbox(ui, c));
    return ui.show(c, {
      title: filesTitle(sandbox),
      tone: "idle",
      section: "sandboxes",
      path: filesPath(id, path, "/view"),
      body: filePage({ sandbox, id, path, text, isCut: bytes.length > VIEW_BYTES }),
    });
  });
  app.get("/sandboxes/:id/files/download", async (c) => {
    const path = pathIn(c);
    const { type, target } = await fetchFileInfo(ui, c, path);
    const isFolder = type === "folder";
    // The archive of a link would have only the link.
    const follow = createLinkResolver((part) => fetchFileInfo(ui, c, part));
    const source = isFolder && target !== undefined ? await follow(path) : path;
    const more: Record<string, string> = isFolder ? { archive: "true" } : {};
    const { signal } = c.req.raw;
    const response = await callApi(ui, c, sandboxIdParam(c), {
      path: `/files${query(source, more)}`,
      signal,
    });
    const name = describeFileName(path.slice(path.lastIndexOf("/") + 1)) || sandboxIdParam(c);
    const headers = {
      "content-type": isFolder ? "application/x-tar" : BYTES,
      "content-disposition": attachment(isFolder ? `${name}.tar` : name),
    };
    if (c.req.method !== "HEAD") return new Response(response.body, { headers });
    // A body that nobody reads would keep the guest of a stopped sandbox running.
    await response.body?.cancel();
    return new Response(null, { headers });
  });
  registerRemoval(app, ui);
}

async function showFolder(ui: Ui, c: UiContext): Promise<Response> {
  const [id, path] = [sandboxIdParam(c), pathIn(c)];
  const { items = [], problem } = await callApi(ui, c, id, {
    path: `/files/list${query(path)}`,
  }).then(
    (response) => response.json() as Promise<{ items?: SandboxFile[]; problem?: string }>,
    (error: unknown) => {
      if (!isAppError(error) || !PATH_ERRORS.includes(error.code)) throw error;
      return { items: [], problem: error.message };
    },
  );
  const files = takeListPage(items, pagePath(c), ({ name }) => [showPath(name)], {
    columns: FILE_COLUMNS,
    rows: FILE_ROWS,
  });
  const sandbox = readHead(ui, c, await fetchSandbox(ui, c));
  return ui.show(c, {
    title: filesTitle(sandbox),
    tone: "idle",
    section: "sandboxes",
    path: files.path,
    extras: ["sandboxScript"],
    body: folderPage({ page: ui.pageContext(c), sandbox, id, path, files, problem }),
  });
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
  const id = sandboxIdParam(c);
  const form = await ui.bundleFiles.openForm(c.req.raw);
  try {
    assertToken(c, form.fields["csrf_token"]);
    const decode = form.fields["names"] === "encoded" ? decodeName : String;
    const folder = parsePath(form.fields["path"]);
    let number = 0;
    for await (const { name, content } of form.files()) {
      const path = `/files${query(within(folder, baseName(decode(name))))}`;
      const stream = ReadableStream.from<Uint8Array>(content);
      await callApi(ui, c, id, { method: "PUT", path, body: stream, contentType: BYTES });
      number += 1;
    }
    if (number === 0) throw new AppError("invalid_request", "choose at least one file");
    return c.redirect(`${filesPath(id, folder)}&notice=files-uploaded`, 303);
  } finally {
    await form.close();
  }
}

function registerRemoval(app: Hono<UiEnv>, ui: Ui): void {
  const submissions = createSubmissions<string>();
  app.get("/sandboxes/:id/files/remove", async (c) => {
    const [id, path] = [sandboxIdParam(c), pathIn(c)];
    const { type, target } = await fetchFileInfo(ui, c, path);
    return showConfirmation(ui, c, "sandboxes", {
      title: `Remove ${showPath(path)}?`,
      effects: [
        target !== undefined
          ? `The link is removed, and ${showPath(target)} stays.`
          : type === "folder"
            ? "The folder is removed with everything in it."
            : "The file is removed.",
        "This cannot be undone.",
      ],
      action: filesPath(id, path, "/remove"),
      verb: "Remove",
      kind: "danger",
      command: commandLines.removeFile(id, path),
      back: filesPath(id, parentPath(path) ?? "/"),
      ...(path === "/" ? { blocked: "The root folder cannot be removed." } : {}),
    });
  });
  app.post("/sandboxes/:id/files/remove", (c) =>
    act(c, submissions, async () => {
      const [id, path] = [sandboxIdParam(c), pathIn(c)];
      if (path === "/") throw new AppError("invalid_request", "the root folder stays");
      await callApi(ui, c, id, { method: "DELETE", path: `/files${query(path)}` });
      return `${filesPath(id, parentPath(path) ?? "/")}&notice=file-removed`;
    }),
  );
}
