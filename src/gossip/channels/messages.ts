/** What the data channel thread and the main thread pass to each other. */
import type { PackTicket } from "../../domain/core.ts";

/** A file of whole chunks, at its current path. */
export interface ChunkFile {
  readonly path: string;
  /** For a packed image: an entry for each chunk that is read. `path` is then the chunk store. */
  readonly entries?: Uint8Array;
  readonly sizeBytes: number;
  readonly chunkSizeBytes: number;
}

/** Lets a peer open a data channel to the node that issued it: once, and only for a short time. */
export interface Invitation {
  /** Names or addresses of the issuing node. */
  readonly hosts: readonly string[];
  readonly port: number;
  readonly id: string;
  /** Hex; both sides prove to each other that they know it (TLS-PSK, RFC 4279). */
  readonly key: string;
}

/** For each chunk, in the order sent: index, bytes on the wire, whether it is deflated. */
export type ChunkTable = [index: number, length: number, deflated: boolean][];

/** The result for each chunk that was to be written. */
export type Outcome = "written" | "wrong" | "unrequested";

/** The path of an artifact's file, or the packs that a sink writes. */
export type SinkTarget = string | PackTicket;

export interface ThreadOptions {
  readonly host: string;
  /** Tried in this order. */
  readonly ports: readonly number[];
}

/** Appends the bytes of these chunks to the response, after its head. @throws errors of the disk */
export type Pack = (file: ChunkFile, indexes: readonly number[]) => Promise<ChunkTable>;

/** The response to a peer: the head that precedes the packed chunks, or an encoded error. */
export type Reply = { readonly head: Uint8Array } | { readonly failure: Uint8Array };

/** A peer's response, without the bytes of its chunks. */
export interface Fetched {
  readonly head: Uint8Array;
  readonly outcomes: readonly Outcome[];
}

export interface MainMethods {
  respond(peer: string, body: Uint8Array, pack: Pack): Promise<Reply>;
  /** A sink has written these chunks to packs. Precedes the outcomes of their response. */
  onEntries(sink: number, entries: Uint8Array): void;
  onChannelClosed(channel: number): void;
  /** @param count of the connections that peers have open to this node */
  onConnections(count: number): void;
}
