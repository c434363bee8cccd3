/** Joins the stream of a guest's private networks with the node's packet switch. */
import {
  MAX_LINK_BACKLOG_BYTES,
  SWITCH_LENGTH_BYTES,
  SWITCH_MESSAGE_BYTES,
  type GuestMessages,
  type Shortcut,
  type SwitchAddress,
  readPacketHead,
  toFlow,
  toSwitchMessage,
} from "../../domain/index.ts";
import { createMessageSplitter } from "../../system/frame-splitter.ts";
import { freeBuffer } from "../../system/free-buffer.ts";
import { connectWithLargeReads } from "./unix-socket.ts";

/** This thread's links that deliver packets, by their tokens. */
const RECEIVERS = new Map<string, SwitchLink>();

export class SwitchLink {
  readonly #socket;
  readonly #token: string;
  readonly #version: Int32Array;
  /** By flow. Each packet that takes one saves two passes through a socket. */
  readonly #shortcuts = new Map<string, Shortcut>();
  #guest: GuestMessages | undefined;

  /** Connects at once, because the guest sends the packets that it has kept before it responds. */
  constructor({ path, token, version }: SwitchAddress) {
    this.#token = token;
    this.#version = new Int32Array(version);
    // Its `close` follows.
    this.#socket = connectWithLargeReads(path).on("error", () => undefined);
    this.send(Buffer.from(token, "latin1"));
  }

  /** Drops the packet if the switch is far behind. */
  send = (packet: Uint8Array): void => {
    const socket = this.#socket;
    if (!socket.writable) return;
    const receiver = this.#findReceiver(packet);
    if (receiver !== undefined) return receiver.#deliver(packet);
    if (socket.writableLength >= MAX_LINK_BACKLOG_BYTES) return;
    // The packets of one read share one system call.
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    const message = toSwitchMessage(packet);
    socket.write(message, (error) => {
      if (!error) freeBuffer(message);
    });
  };

  /** Passes the switch's packets to the guest from now on. */
  deliverTo(guest: GuestMessages, onEnd: () => void): void {
    const [socket, reader] = [this.#socket, createMessageSplitter(SWITCH_MESSAGE_BYTES)];
    if (socket.destroyed) return onEnd();
    this.#guest = guest;
    RECEIVERS.set(this.#token, this);
    socket.once("close", () => {
      if (RECEIVERS.get(this.#token) === this) RECEIVERS.delete(this.#token);
      onEnd();
    });
    socket.on("data", (bytes: Buffer) => {
      try {
        for (const message of reader.read(bytes)) this.#take(message.subarray(SWITCH_LENGTH_BYTES));
      } catch {
        socket.destroy();
      }
      freeBuffer(bytes);
    });
  }

  close = (): void => void this.#socket.destroy();

  #take(content: Uint8Array): void {
    if (readPacketHead(content) !== undefined) return this.#deliver(content);
    const shortcut = JSON.parse(Buffer.from(content).toString()) as Shortcut;
    this.#shortcuts.set(shortcut.flow, shortcut);
  }

  #deliver(packet: Uint8Array): void {
    const guest = this.#guest;
    if (guest !== undefined && guest.backlog() < MAX_LINK_BACKLOG_BYTES) guest.send(packet);
  }

  #findReceiver(packet: Uint8Array): SwitchLink | undefined {
    const head = readPacketHead(packet);
    const shortcut = head?.isTcp === true ? this.#shortcuts.get(toFlow(head)) : undefined;
    if (shortcut?.senderVersion !== Atomics.load(this.#version, 0)) return undefined;
    const receiver = RECEIVERS.get(shortcut.receiverToken);
    if (receiver === undefined || receiver.#socket.destroyed) return undefined;
    return Atomics.load(receiver.#version, 0) === shortcut.receiverVersion ? receiver : undefined;
  }
}
