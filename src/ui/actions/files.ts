/** The action on a sandbox's files. Uploads have a route of their own, which streams them. */
import { type SandboxInfo, isAppError, mayWorkIn } from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import { type SandboxFile, filesPath, parsePath, showPath } from "../models/file-names.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { parentPath } from "../models/sandboxes.ts";
import type { Action, SubjectKind } from "./action.ts";

interface FileSubject {
  readonly box: SandboxInfo;
  readonly path: string;
}

const FILE: SubjectKind<FileSubject> = {
  section: "sandboxes",
  find: async (visitor, id, query) => ({
    box: await visitor.call({
      route: "GET /v1/sandboxes/{id}",
      params: { id },
      query: { all: "true" },
    }),
    path: parsePath(query["path"]),
  }),
  key: ({ box }) => box.sandbox_id,
  name: ({ path }) => showPath(path),
  page: ({ box, path }) => filesPath(box.sandbox_id, parentPath(path) ?? "/"),
  mayChange: ({ box }, { caller }) => mayWorkIn(caller, box),
};

/** A change needs the guest, as a shell does. A stopped sandbox's disk can only be read. */
export const findChangeObstacle = (box: SandboxInfo, { services }: Visitor): string | undefined =>
  findObstacle("shell", box, services.nodes.list());

export const fetchFileInfo = (visitor: Visitor, id: string, path: string): Promise<SandboxFile> =>
  visitor.call({ route: "GET /v1/sandboxes/{id}/files/info", params: { id }, query: { path } });

function describeRemoval({ type, target }: SandboxFile): string {
  if (target !== undefined) return `The link is removed, and ${showPath(target)} stays.`;
  return type === "folder"
    ? "The folder is removed with everything in it."
    : "The file is removed.";
}

const remove: Action<FileSubject> = {
  on: FILE,
  path: "/sandboxes/:id/files/remove",
  route: "DELETE /v1/sandboxes/{id}/files",
  label: "Remove",
  tone: "danger",
  findObstacle: ({ box }, visitor) => findChangeObstacle(box, visitor),
  async describe({ box, path }, visitor) {
    const title = `Remove ${showPath(path)}?`;
    // Reading would boot a stopped sandbox's disk.
    if (findChangeObstacle(box, visitor) !== undefined) return { title };
    try {
      const file = await fetchFileInfo(visitor, box.sandbox_id, path);
      return { title, effects: [describeRemoval(file), "This cannot be undone."] };
    } catch (error) {
      if (!isAppError(error)) throw error;
      return { title, obstacle: error.message };
    }
  },
  toRequest: (_fields, { path }) => ({ query: { path } }),
  done: (_result, { path }) => `${showPath(path)} was removed.`,
};

export const FILE_ACTIONS = { remove };
