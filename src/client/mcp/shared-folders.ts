/** Serves the folders of `mcp -v` to each sandbox that was started with them. */
import { createHash } from "node:crypto";
import { hostname } from "node:os";
import { AppError, type SandboxInfo, backoffMs } from "../../domain/index.ts";
import { type Client, readBytes } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { serveFolder } from "../folders/folder-link.ts";
import { type HostFolder, toGuestFolder } from "../folders/host-folder.ts";
import { askHolder, claimFolders, heldError } from "./folder-claims.ts";

/** Tells which folders of which machine a sandbox has, without naming them. Forks inherit it. */
const FOLDERS_LABEL = "templatecenter.mcp.folders";
const MOUNT_MS = 60_000;
/** A holder that is silent so often has not just ended. */
const MAX_SILENCES = 5;
const RETRY = { firstMs: 20, maxMs: 500 };

type Sandbox = Pick<
  SandboxInfo,
  "sandbox_id" | "created_at" | "labels" | "forked_from" | "snapshot_id"
>;

interface Service {
  readonly stop: AbortController;
  readonly connected: Set<string>;
  ended: Promise<unknown>;
  isMounted: boolean;
  failure?: Error;
}

export class SharedFolders {
  readonly #io: CliIo;
  readonly #client: Client;
  readonly #folders: readonly HostFolder[];
  readonly #digest: string;
  readonly #services = new Map<string, Promise<Service | undefined>>();

  constructor(io: CliIo, client: Client, folders: readonly HostFolder[]) {
    this.#io = io;
    this.#client = client;
    this.#folders = folders;
    const sorted = folders
      .map((folder) => [folder.path, folder.source, folder.read_only].join("\0"))
      .sort();
    const hash = createHash("sha256").update(JSON.stringify([hostname(), sorted]));
    this.#digest = hash.digest("hex").slice(0, 32);
  }

  /** The fields that give a new sandbox the folders. */
  get startFields() {
    if (this.#folders.length === 0) return {};
    return {
      guest: { folders: this.#folders.map(toGuestFolder) },
      labels: { [FOLDERS_LABEL]: this.#digest },
    };
  }

  /** The fields with which the daemon forks a sandbox that has the folders. */
  get forkFields() {
    return this.#folders.length === 0 ? {} : { serves_folders: true };
  }

  /** Returns those of this server's folders that the sandbox has. */
  list = ({ labels }: Pick<Sandbox, "labels">): readonly HostFolder[] =>
    labels[FOLDERS_LABEL] === this.#digest ? this.#folders : [];

  /** Through such a sandbox, an agent would reach folders that its server does not offer. */
  hasOthers = ({ labels }: Pick<Sandbox, "labels">): boolean =>
    (labels[FOLDERS_LABEL] ?? this.#digest) !== this.#digest;

  /**
   * Resolves when the running sandbox can use its folders. Before that, their paths lead to its
   * own disk.
   * @throws AppError sandbox_unavailable, and those of `serveFolder`
   */
  async serve(sandbox: Sandbox): Promise<void> {
    if (this.list(sandbox).length === 0) return;
    const { sandbox_id: id } = sandbox;
    const { clock } = this.#io;
    const deadline = clock.monotonic() + MOUNT_MS;
    const isMounted = async () => (await this.#countMounts(id)) >= this.#folders.length;
    for (let [attempt, silences] = [1, 0]; clock.monotonic() < deadline; attempt++) {
      const opening = this.#services.get(id) ?? this.#open(sandbox);
      this.#services.set(id, opening);
      const service = await opening;
      if (service === undefined) {
        // The next attempt takes over if the other server has ended by then.
        if (this.#services.get(id) === opening) this.#services.delete(id);
        const state = await askHolder(sandbox);
        if (state === "serving" && (await isMounted())) return;
        if (state === "silent" && ++silences === MAX_SILENCES) throw heldError(sandbox);
      } else if (service.failure !== undefined) {
        await this.release(id);
        throw service.failure;
      } else if (service.connected.size === this.#folders.length) {
        service.isMounted ||= await isMounted();
        if (service.isMounted) return;
      }
      await clock.sleep(backoffMs(RETRY, attempt), { signal: service?.stop.signal });
    }
    const paths = this.#folders.map(({ path }) => path).join(", ");
    throw new AppError("sandbox_unavailable", `sandbox ${id} has not mounted ${paths}`);
  }

  async release(id: string): Promise<void> {
    const opening = this.#services.get(id);
    this.#services.delete(id);
    const service = await opening;
    service?.stop.abort(new AppError("sandbox_unavailable", `sandbox ${id} has ended`));
    await service?.ended;
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#services.keys()].map((id) => this.release(id)));
  }

  async #open(sandbox: Sandbox): Promise<Service | undefined> {
    const connected = new Set<string>();
    const lock = await claimFolders(sandbox, () => connected.size === this.#folders.length);
    if (lock === undefined) return undefined;
    const stop = new AbortController();
    const service: Service = { stop, connected, ended: Promise.resolve(), isMounted: false };
    const link = {
      io: this.#io,
      client: this.#client,
      sandbox,
      folders: this.#folders,
      signal: stop.signal,
    };
    const serveOne = (folder: HostFolder) => {
      const onConnection = (isOpen: boolean) => {
        if (isOpen) return void connected.add(folder.path);
        connected.delete(folder.path);
        // The guest may boot again.
        service.isMounted = false;
      };
      return serveFolder({ ...link, onConnection }, folder).catch((error: unknown) => {
        service.failure = error as Error;
      });
    };
    service.ended = Promise.all(this.#folders.map(serveOne)).finally(() => lock.close());
    return service;
  }

  /** Paths cannot be compared, because a link of the image may lead a mount elsewhere. */
  async #countMounts(id: string): Promise<number> {
    const table = await this.#client
      .stream("GET /v1/sandboxes/{id}/files", { params: { id }, query: { path: "/proc/1/mounts" } })
      .then(readBytes);
    return table.toString().match(/^client \S+ fuse /gm)?.length ?? 0;
  }
}
