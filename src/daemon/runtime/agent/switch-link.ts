/** Joins the stream of a guest's private networks with the node's packet switch. */
import {
  MAX_LINK_BACKLOG_BYTES,
  MessageReader,
  SWITCH_LENGTH_BYTES,
  SWITCH_MESSAGE_BYTES,
  type GuestMessages,
  type SwitchAddress,
  toSwitchMessage,
} from "../../../domain/index.ts";
import { freeBuffer } from "../../host/free-buffer.ts";
import { connectWithLargeReads } from "./unix-socket.ts";

export class SwitchLink {
  readonly #socket;

  /** Connects at once, because the guest sends the packets that it has kept before it responds. */
  constructor({ path, token }: SwitchAddress) {
    // Its `close` follows.
    this.#socket = connectWithLargeReads(path).on("error", () => undefined);
    this.send(Buffer.from(token, "latin1"));
  }

  /** Drops the packet if the switch is far behind. */
  send = (packet: Uint8Array): void => {
    const socket = this.#socket;
    if (!socket.writable || socket.writableLength >= MAX_LINK_BACKLOG_BYTES) return;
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
    const [socket, reader] = [this.#socket, new MessageReader(SWITCH_MESSAGE_BYTES)];
    if (socket.destroyed) return onEnd();
    socket.once("close", onEnd).on("data", (bytes: Buffer) => {
      try {
        for (const message of reader.read(bytes))
          if (guest.backlog() < MAX_LINK_BACKLOG_BYTES)
            guest.send(message.subarray(SWITCH_LENGTH_BYTES));
      } catch {
        socket.destroy();
      }
      freeBuffer(bytes);
    });
  }

  close = (): void => void this.#socket.destroy();
}
