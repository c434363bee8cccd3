/** What travels over the link to a guest's agent as whole messages: packets, and FUSE requests. */
import type { GuestFolder } from "./guest-options.ts";
import type { SwitchAddress } from "../network/packet-forwarder.ts";

/** Ends with a pause or a move, and with the daemon. The guest keeps its side for the next one. */
export interface GuestMessages {
  /** Wakes a sleeping guest. */
  send(message: Uint8Array): void;
  /** Bytes that the guest has not read yet. */
  readonly backlog: () => number;
  drained(): Promise<void>;
  readonly closed: Promise<unknown>;
  close(): void;
}

export interface NameEntry {
  readonly address: string;
  /** Each name also counts as NAME.DOMAIN. */
  readonly domain: string;
  readonly names: readonly string[];
}

export interface GuestNetworks {
  readonly addresses: readonly {
    readonly address: number;
    readonly mask: number;
    /** 0 for eth0. Without it, the address is on net0 or a later device of that name. */
    readonly interface?: number | undefined;
    readonly mtu?: number | undefined;
  }[];
  /** Lines for /etc/hosts. */
  readonly hosts: readonly string[];
  /** Takes the place of `hosts`, if the guest's agent serves names. */
  readonly nameServer?: {
    readonly hosts: readonly string[];
    /** A name means its entries in the first rank that has it. */
    readonly ranks: readonly (readonly NameEntry[])[];
  };
}

/** Also ends with its connection to the switch. A packet wakes a sleeping guest. */
export interface NetworkLink extends Pick<GuestMessages, "closed" | "close"> {
  /** @throws AppError sandbox_unavailable, driver_unsupported */
  configure(networks: GuestNetworks): Promise<void>;
}

/** With `subpath`, the path shows only that folder or file of what is served. */
export type MountedFolder = GuestFolder & { readonly subpath?: string | undefined };

type AttachedFolder = MountedFolder & {
  readonly is_volume?: boolean;
  readonly checks_permissions?: boolean;
};

/** A message is only valid during the call of its listener. */
type OnMessage = (message: Uint8Array) => void;

/** The methods throw AppError driver_unsupported if the guest's agent has no links. */
export interface GuestLinks {
  /** The driver connects to the switch itself, so that no packet passes the caller's thread. */
  openNetworks(networks: GuestNetworks, to: SwitchAddress): Promise<NetworkLink>;
  /**
   * Mounts the folder unless it is mounted, and replaces its earlier connection.
   * @param folder.is_volume another guest serves it, and permissions are checked as on a disk
   * @param inner paths below it that keep their present content
   */
  attachFolder(
    folder: AttachedFolder,
    inner: readonly string[],
    onRequest: OnMessage,
  ): GuestMessages;
  /**
   * Only of a guest in another thread. The result attaches the folder there, and carries its messages in
   * the chunked bodies of an HTTP connection. It rejects if the response cannot be ended properly.
   */
  prepareRelay?(
    folder: AttachedFolder,
    inner: readonly string[],
  ): (descriptor: number, signal: AbortSignal) => Promise<void>;
  /** @throws AppError sandbox_unavailable if no client comes in time or the guest ends; file_failed */
  awaitFolders(folders: readonly MountedFolder[]): Promise<void>;
  /**
   * Waits until the guest has the host folders, with or without a client, and then lets an image's
   * command begin that has waited for its mounts. The guest must have its served volumes.
   * @throws AppError as `awaitFolders`; guest_probe_failed, but only once
   */
  completeMounts(folders: readonly GuestFolder[], options: { awaitsReady: boolean }): Promise<void>;
}
