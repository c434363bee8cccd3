/** Works on folders of a sandbox, through the connection to its agent. */
import { posix } from "node:path";
import type { FolderWatch, GuestFile, GuestFolders } from "../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { workOn } from "./file-work.ts";
import { makeFolder, resolveUser } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { watchFolder } from "./guest-watch.ts";
import { throughLinks, withLinkTargets } from "./protected-links.ts";

const normalizePath = (path: string): string => posix.normalize(path).replace(/(.)\/$/, "$1");

export class AgentFolders implements GuestFolders {
  readonly #connection: AgentConnection;

  constructor(connection: AgentConnection) {
    this.#connection = connection;
  }

  async list(path: string, { depth = 1 } = {}): Promise<readonly GuestFile[]> {
    const entries = await throughLinks(this.#connection, path, async (folder) => {
      const { error, bytes } = await workOn(this.#connection, "l", folder, { number: depth });
      if (error !== 0) throw fileError(path, error);
      return readEntries(bytes, path).sort((a, b) => (a.path < b.path ? -1 : 1));
    });
    return withLinkTargets(this.#connection, entries);
  }

  async make(path: string, { user }: { user: string }): Promise<boolean> {
    return makeFolder(
      this.#connection,
      normalizePath(path),
      await resolveUser(this.#connection, user),
    );
  }

  async move(from: string, to: string): Promise<void> {
    const { error } = await workOn(this.#connection, "m", from, { rest: [to] });
    if (error !== 0) throw fileError(from, error);
  }

  async setMode(path: string, mode: number): Promise<void> {
    const { error } = await workOn(this.#connection, "c", path, { number: mode });
    if (error !== 0) throw fileError(path, error);
  }

  async setOwner(path: string, { uid, gid }: { uid: number; gid: number }): Promise<void> {
    const { error } = await workOn(this.#connection, "o", path, { uid, gid });
    if (error !== 0) throw fileError(path, error);
  }

  async remove(path: string): Promise<void> {
    const { error } = await workOn(this.#connection, "r", normalizePath(path));
    if (error !== 0) throw fileError(path, error);
  }

  watch(path: string, { recursive = false, failsOnLoss = false } = {}): Promise<FolderWatch> {
    return throughLinks(this.#connection, normalizePath(path), (folder) =>
      watchFolder(this.#connection, folder, recursive, failsOnLoss),
    );
  }

  async setAttributes(
    path: string,
    prefix: string,
    attributes: Readonly<Record<string, string>>,
  ): Promise<void> {
    const pairs = Object.entries(attributes);
    const rest = [prefix, pairs.length, ...pairs.flat()];
    await throughLinks(this.#connection, path, async (file) => {
      const { error } = await workOn(this.#connection, "a", file, { rest });
      if (error !== 0) throw fileError(path, error);
    });
  }
}
