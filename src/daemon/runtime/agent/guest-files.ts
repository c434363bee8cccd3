/** Works on folders of a sandbox, through the connection to its agent. */
import { posix } from "node:path";
import type { FolderWatch, GuestFile, GuestFolders } from "../../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { makeFolder, userOf, workOn } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { watchFolder } from "./guest-watch.ts";

const pathOf = (path: string): string => posix.normalize(path).replace(/(.)\/$/, "$1");

export class LinkedFolders implements GuestFolders {
  readonly #link: AgentConnection;

  constructor(link: AgentConnection) {
    this.#link = link;
  }

  async list(path: string, { depth = 1 } = {}): Promise<readonly GuestFile[]> {
    const { error, bytes } = await workOn(this.#link, "l", path, { number: depth });
    if (error !== 0) throw fileError(path, error);
    return readEntries(bytes, path).sort((a, b) => (a.path < b.path ? -1 : 1));
  }

  async make(path: string, { user }: { user: string }): Promise<boolean> {
    return makeFolder(this.#link, pathOf(path), await userOf(this.#link, user));
  }

  async move(from: string, to: string): Promise<void> {
    const { error } = await workOn(this.#link, "m", from, { rest: [to] });
    if (error !== 0) throw fileError(from, error);
  }

  async remove(path: string): Promise<void> {
    const { error } = await workOn(this.#link, "r", pathOf(path));
    if (error !== 0) throw fileError(path, error);
  }

  watch(path: string, { recursive = false } = {}): Promise<FolderWatch> {
    return watchFolder(this.#link, pathOf(path), recursive);
  }

  async setAttributes(
    path: string,
    prefix: string,
    attributes: Readonly<Record<string, string>>,
  ): Promise<void> {
    const pairs = Object.entries(attributes);
    const rest = [prefix, pairs.length, ...pairs.flat()];
    const { error } = await workOn(this.#link, "a", path, { rest });
    if (error !== 0) throw fileError(path, error);
  }
}
