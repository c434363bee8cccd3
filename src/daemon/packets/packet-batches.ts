/** Passes packets to another thread, those of one read in one message. It may drop packets. */

/** For each network, so that a flood in one network leaves room for the others. */
const MAX_UNDER_WAY_BYTES = 2 * 1_048_576;
/** What a packet counts at least, because small ones cost more than their bytes. */
const MIN_PACKET_BYTES = 256;

export interface BatchedPacket {
  /** Its destination; blank for this node. */
  readonly nodeId: string;
  readonly networkId: string;
  readonly packet: Uint8Array;
}

export class PacketBatches {
  readonly #send: (batch: readonly BatchedPacket[]) => Promise<unknown>;
  readonly #underWay = new Map<string, number>();
  readonly #batch: BatchedPacket[] = [];

  /** @param send resolves when the other thread has handled the batch */
  constructor(send: (batch: readonly BatchedPacket[]) => Promise<unknown>) {
    this.#send = send;
  }

  /** The packet must stay unchanged until the end of this turn. */
  add(nodeId: string, networkId: string, packet: Uint8Array): void {
    if ((this.#underWay.get(networkId) ?? 0) > MAX_UNDER_WAY_BYTES) return;
    const batched = { nodeId, networkId, packet };
    this.#count(batched, 1);
    if (this.#batch.push(batched) === 1) queueMicrotask(() => void this.#flush());
  }

  async #flush(): Promise<void> {
    const batch = this.#batch.splice(0);
    await this.#send(batch).catch(() => undefined);
    for (const batched of batch) this.#count(batched, -1);
  }

  #count({ networkId, packet }: BatchedPacket, sign: number): void {
    const bytes = sign * Math.max(MIN_PACKET_BYTES, packet.length);
    const sum = (this.#underWay.get(networkId) ?? 0) + bytes;
    if (sum > 0) this.#underWay.set(networkId, sum);
    else this.#underWay.delete(networkId);
  }
}
