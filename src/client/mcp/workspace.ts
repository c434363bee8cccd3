/** The user and the folder with which a sandbox runs commands, so that its files agree with them. */
import { posix } from "node:path";
import { type Clock, isAppError } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { HostFolder } from "../folders/host-folder.ts";
import { GuestProcess } from "./guest-process.ts";

/** Uses only the shell's own commands, because an image may have no others. */
const SCRIPT = `printf '%s\\n' "$PWD" "$HOME"
while read -r key id rest; do case $key in Uid:|Gid:) echo $id;; esac; done </proc/self/status`;

interface Defaults {
  readonly folder: string;
  readonly home: string;
  /** UID:GID; undefined without a shell. */
  readonly user: string | undefined;
}

export class Workspace {
  readonly id: string;
  /** Its paths may lead to files of the user, which other sandboxes write too. */
  readonly hasWritableFolder: boolean;
  readonly #folders: readonly HostFolder[];
  readonly #clock: Clock;
  readonly #client: Client;
  readonly #sharedPath: string | undefined;
  #defaults: Promise<Defaults> | undefined;

  constructor(clock: Clock, client: Client, id: string, folders: readonly HostFolder[]) {
    this.#clock = clock;
    this.#client = client;
    this.id = id;
    this.#folders = folders;
    this.hasWritableFolder = folders.some(({ read_only }) => read_only !== true);
    this.#sharedPath = folders.find(({ is_file }) => is_file !== true)?.path;
  }

  /** Returns the innermost of the user's folders that has the path, if no link leads elsewhere. */
  findFolder(path: string): Pick<HostFolder, "source" | "path"> | undefined {
    const [found] = this.#folders
      .filter((folder) => `${posix.normalize(path)}/`.startsWith(`${folder.path}/`))
      .toSorted((a, b) => b.path.length - a.path.length);
    return found && !found.read_only ? { source: found.source, path: found.path } : undefined;
  }

  async findUser(): Promise<string | undefined> {
    return (await this.#getDefaults()).user;
  }

  /** Returns the folder for a command; undefined leaves it to the sandbox. */
  async findWorkingDir(path: string | undefined): Promise<string | undefined> {
    if (path !== undefined) return this.resolve(path);
    return this.#sharedPath && (await this.#getDefaults()).folder;
  }

  /** Leaves `..` to the guest, where the part before it may be a link. */
  async resolve(path: string): Promise<string> {
    if (path.startsWith("/")) return path;
    const { folder, home } = await this.#getDefaults();
    const [base, rest] = /^~(\/|$)/.test(path) ? [home, path.slice(2)] : [folder, path];
    return `${base.replace(/\/$/, "")}/${rest}`;
  }

  #getDefaults(): Promise<Defaults> {
    return (this.#defaults ??= this.#readDefaults().catch((error: unknown) => {
      this.#defaults = undefined;
      // The files of an image without a shell can be used all the same.
      if (isAppError(error, "command_not_found")) return this.#parse("");
      throw error;
    }));
  }

  async #readDefaults(): Promise<Defaults> {
    const process = await new GuestProcess(this.#clock, this.#client, this.id).start([
      "sh",
      "-c",
      SCRIPT,
    ]);
    await process.ended;
    if (process.failure !== undefined) throw process.failure;
    return this.#parse(process.output.stdout);
  }

  #parse(output: string): Defaults {
    const [folder = "", home = "", uid = "", gid = ""] = output.split("\n");
    return {
      folder: /^\/./.test(folder) ? folder : (this.#sharedPath ?? "/"),
      home: home.startsWith("/") ? home : "/",
      user: uid === "" ? undefined : `${uid}:${gid}`,
    };
  }
}
