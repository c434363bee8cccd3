/** The port of the part of the packet switch through which the bytes pass. */

/**
 * Where a guest's link connects. The Unix socket carries messages that begin with their whole length
 * (see `createMessageSplitter`): first the token, and then packets in both directions. The switch also
 * sends shortcuts.
 */
export interface SwitchAddress {
  readonly path: string;
  readonly token: string;
  /** An `Int32Array`'s memory. The switch increases the number to end the guest's shortcuts. */
  readonly version: SharedArrayBuffer;
}

export const SWITCH_LENGTH_BYTES = 4;
export const SWITCH_MESSAGE_BYTES = { min: SWITCH_LENGTH_BYTES, max: SWITCH_LENGTH_BYTES + 65_536 };
/** Further packets for a guest that has this much unread are dropped. */
export const MAX_LINK_BACKLOG_BYTES = 4 * 1_048_576;

export function toSwitchMessage(content: Uint8Array): Uint8Array {
  const message = new Uint8Array(SWITCH_LENGTH_BYTES + content.length);
  new DataView(message.buffer).setUint32(0, message.length, true);
  message.set(content, SWITCH_LENGTH_BYTES);
  return message;
}

const IP = { headBytes: 20, protocolAt: 9, sourceAt: 12, destinationAt: 16, tcp: 6 };

export interface PacketHead {
  readonly source: number;
  readonly destination: number;
  readonly isTcp: boolean;
}

/** Undefined for anything but an IPv4 packet. */
export function readPacketHead(packet: Uint8Array): PacketHead | undefined {
  if (packet.length < IP.headBytes || (packet[0] ?? 0) >> 4 !== 4) return undefined;
  const view = new DataView(packet.buffer, packet.byteOffset);
  return {
    source: view.getUint32(IP.sourceAt),
    destination: view.getUint32(IP.destinationAt),
    isTcp: packet[IP.protocolAt] === IP.tcp,
  };
}

/**
 * Allows a link to hand a flow's packets to the receiver's link, if that is in the same thread, while
 * both keep these versions. It is sent as JSON, which no guest can imitate: the switch passes on only
 * IPv4 packets.
 */
export interface Shortcut {
  /** See `toFlow`. */
  readonly flow: string;
  readonly senderVersion: number;
  readonly receiverToken: string;
  readonly receiverVersion: number;
}

export const toFlow = ({ source, destination }: PacketHead): string => `${source} ${destination}`;

/** A member on this node. */
export interface SwitchPort {
  /** The network's id for each of the guest's addresses. */
  readonly networks: ReadonlyMap<number, string>;
  /** In each direction. 0 for no limit. */
  readonly bytesPerS: number;
  /** Whether a few packets are kept while the guest has no link. */
  readonly isRunning: boolean;
}

export interface ForwarderClient {
  /** Called for each packet that is kept for a guest without a link. */
  onWaiting(sandboxId: string): void;
  onOutbound(nodeId: string, networkId: string, packet: Uint8Array): void;
}

/** Changes take effect in their order, and all of them before `settled` resolves. */
export interface PacketForwarder {
  serve(client: ForwarderClient): void;
  /** @param port undefined removes it, and ends its link */
  setPort(sandboxId: string, port: SwitchPort | undefined): void;
  /** @param nodeIds of the network's members on other nodes, by address */
  setRoutes(networkId: string, nodeIds: ReadonlyMap<number, string>): void;
  /** Names all networks whose packets are dropped. */
  setHeld(networkIds: readonly string[]): void;
  dropWaiting(sandboxId: string): void;
  settled(): Promise<void>;
  /** @throws AppError sandbox_not_found without a port; driver_unavailable */
  findAddress(sandboxId: string): Promise<SwitchAddress>;
  /** Takes a packet from another node, which has checked its source. */
  receive(networkId: string, packet: Uint8Array): void;
}
