/** The host's side of the agent's private networks and clients' folders. */
import { constants } from "node:os";
import {
  AppError,
  type GuestLinks,
  type GuestMessages,
  type GuestNetworks,
  type MountedFolder,
  withTimeLimit,
} from "../../domain/index.ts";
import { AgentConnection, lostConnectionError } from "./agent-connection.ts";
import { describeErrno } from "./errors.ts";
import { REQUEST, encode } from "./frames.ts";
import { GuestError, GuestStream, numberAt } from "./guest-stream.ts";
import { openGate } from "./mount-gate.ts";
import { isServedAt } from "./served-paths.ts";
import { SwitchLink } from "./switch-link.ts";
import { agentCan, assertAgentCan } from "../old-guests/index.ts";

/** For the guest to load a module on a busy host, and for a client to connect. */
const WAIT_MS = 30_000;
const FOLDER_FLAG = { file: 1, readOnly: 2, volume: 4, checksPermissions: 8, subpath: 16 };

function encodeNetworks(connection: AgentConnection, networks: GuestNetworks): Buffer {
  const { addresses } = networks;
  const server = agentCan(connection, "serveNames") ? networks.nameServer : undefined;
  const table = (server?.ranks ?? []).flatMap((entries, rank) =>
    entries.map(
      ({ address, domain, names }) => `${rank} ${address} ${domain} ${names.join(" ")}\n`,
    ),
  );
  return encode(
    addresses.length,
    ...addresses.flatMap(({ address, mask }) => [address, mask]),
    (server ?? networks).hosts.map((line) => `${line} # network\n`).join(""),
    table.join(""),
    ...addresses.flatMap((address) => [(address.interface ?? -1) + 1, address.mtu ?? 0]),
  );
}

interface AwaitedMount {
  /** Resolves with the guest's error number or 0, or with undefined if the connection ends first. */
  readonly result: Promise<number | undefined>;
  readonly resolve: (error: number | undefined) => void;
  /** Only `result` then says when the mounts inside are back in place. */
  isAttached: boolean;
}

export class AgentLinks implements GuestLinks {
  readonly #connection: AgentConnection;
  /** By path. */
  readonly #mounts = new Map<string, AwaitedMount>();
  #ready: Promise<void> | undefined;

  constructor(connection: AgentConnection) {
    this.#connection = connection;
  }

  openNetworks: GuestLinks["openNetworks"] = async (first, address) => {
    assertAgentCan(this.#connection, "link", "private networks");
    const stream = this.#connection.open(REQUEST.networks, encodeNetworks(this.#connection, first));
    const toSwitch = new SwitchLink(address);
    const link = this.#toMessages(stream, toSwitch.send);
    void link.closed.then(toSwitch.close);
    const check = async (response: Promise<Buffer>): Promise<void> => {
      try {
        const error = numberAt(await this.#awaitGuest(response, "the guest does not respond"), 0);
        if (error !== 0)
          throw new AppError(
            "driver_unsupported",
            `the guest refuses a network: ${describeErrno(error)}`,
          );
      } catch (error) {
        link.close();
        throw error;
      }
    };
    await check(stream.started);
    toSwitch.deliverTo(link, () => {
      if (!this.#connection.isHeld) return link.close();
      // A frame would wake a sleeping guest, whose next link replaces this one anyway.
      this.#connection.remove(stream.id);
      stream.fail(new GuestError(0));
    });
    return {
      closed: link.closed,
      close: () => link.close(),
      configure: (next) =>
        check(stream.request(REQUEST.networks, encodeNetworks(this.#connection, next))),
    };
  };

  attachFolder: GuestLinks["attachFolder"] = (folder, inner, onRequest) => {
    const { path, is_file, read_only, is_volume, checks_permissions, subpath } = folder;
    assertAgentCan(this.#connection, "link", "a client's folders");
    if (subpath !== undefined) assertAgentCan(this.#connection, "mountSubpath", "a subpath");
    const flags =
      (is_file ? FOLDER_FLAG.file : 0) |
      (read_only ? FOLDER_FLAG.readOnly : 0) |
      (is_volume ? FOLDER_FLAG.volume : 0) |
      (checks_permissions ? FOLDER_FLAG.checksPermissions : 0) |
      (subpath === undefined ? 0 : FOLDER_FLAG.subpath);
    const paths = subpath === undefined ? inner : [subpath, ...inner];
    const stream = this.#connection.open(REQUEST.folder, path, flags, ...paths);
    // A subpath that an earlier start has missed may exist now.
    if (subpath !== undefined) this.#mounts.delete(path);
    const { resolve } = Object.assign(this.#getMount(path), { isAttached: true });
    stream.started.then(
      () => resolve(0),
      (error: unknown) => {
        // Other errors concern only this connection of the client.
        if (error instanceof GuestError && ![0, constants.errno.EBUSY].includes(error.errno))
          resolve(error.errno);
      },
    );
    return this.#toMessages(stream, onRequest);
  };

  async awaitFolders(folders: readonly MountedFolder[]): Promise<void> {
    for (const { path, subpath } of folders) {
      assertAgentCan(this.#connection, "link", "a client's folders");
      const late = `no client serves ${path}: start its docker-api, or \`templatecenter sandbox mount\``;
      const error = await this.#awaitGuest(this.#getMount(path).result, late);
      if (error === undefined) throw lostConnectionError();
      if (error === 0) continue;
      const subject = subpath === undefined ? path : `the volume's subpath ${subpath}`;
      const leavesVolume = subpath !== undefined && error === constants.errno.EXDEV;
      const reason = leavesVolume
        ? "a link leads out of the volume, or out of its own folder; name the link's target as the subpath"
        : describeErrno(error);
      throw new AppError("file_failed", `${subject} cannot be mounted: ${reason}`);
    }
  }

  completeMounts: GuestLinks["completeMounts"] = async (folders, { awaitsReady }) => {
    if (this.#ready === undefined) for (const folder of folders) await this.#awaitMounted(folder);
    const ready = (this.#ready ??= openGate(this.#connection));
    if (!awaitsReady) return void ready.catch(() => undefined);
    // A command that has failed its probe must not keep users from looking for the cause.
    await ready.finally(() => (this.#ready = Promise.resolve()));
  };

  /** A mount from before this connection counts too, although its client may be gone. */
  async #awaitMounted(folder: MountedFolder): Promise<void> {
    const mount = this.#getMount(folder.path);
    const attached = this.awaitFolders([folder]);
    const findEarlier = async () => {
      const isServed = !mount.isAttached && (await isServedAt(this.#connection, folder.path));
      if (!isServed || mount.isAttached) await attached;
    };
    await Promise.race([attached, findEarlier()]);
  }

  #getMount(path: string): AwaitedMount {
    const known = this.#mounts.get(path);
    if (known !== undefined) return known;
    const { promise: result, resolve } = Promise.withResolvers<number | undefined>();
    // The wait ends with this guest, so that the client can serve the sandbox's next guest.
    void this.#connection.closed.then(() => resolve(undefined));
    const mount = { result, resolve, isAttached: false };
    this.#mounts.set(path, mount);
    return mount;
  }

  #awaitGuest<T>(awaited: Promise<T>, message: string): Promise<T> {
    const toError = () => new AppError("sandbox_unavailable", message);
    return withTimeLimit(awaited, { clock: this.#connection.clock, ms: WAIT_MS, toError });
  }

  #toMessages(stream: GuestStream, onMessage: (message: Uint8Array) => void): GuestMessages {
    const connection = this.#connection;
    stream.onMessage = onMessage;
    return {
      send(message) {
        if (!stream.isOver) connection.send(REQUEST.message, stream.id, message);
      },
      backlog: () => connection.backlog,
      drained: () => connection.drained(),
      closed: stream.over,
      close: () =>
        stream.drop(new AppError("sandbox_unavailable", "the link to the guest was closed")),
    };
  }
}
