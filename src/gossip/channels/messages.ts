/**
 * Messages between the data channel thread and the main thread. Both load this file: no schemas
 * here.
 */
import type { ChunkManifest, PackTicket } from "../../domain/core.ts";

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

/** The response to each call is `done` or `failed`, with the same `call` number. */
export type Call =
  | { readonly kind: "invite"; readonly id: string; readonly key: string; readonly peer: string }
  | { readonly kind: "connect"; readonly channel: number; readonly invitation: Invitation }
  | {
      readonly kind: "fetch";
      readonly channel: number;
      readonly sink: number;
      readonly body: Uint8Array;
      /** Indexes that the peer may send; absent: the peer chooses. */
      readonly requested?: readonly number[];
    }
  | {
      readonly kind: "open";
      readonly sink: number;
      readonly manifest: ChunkManifest;
      readonly target: SinkTarget;
    }
  | { readonly kind: "close"; readonly sink: number }
  | {
      readonly kind: "copy";
      readonly sink: number;
      readonly from: ChunkFile;
      /** Pairs of a chunk's index in that file and its index in the sink. */
      readonly pairs: readonly (readonly [number, number])[];
    }
  | {
      readonly kind: "pack";
      /** The request whose response the chunks belong to. */
      readonly requestId: number;
      readonly file: ChunkFile;
      readonly indexes: readonly number[];
    };

export type ToThread =
  | (Call & { readonly call: number })
  /** Responds to a peer's request: sends `head`, then the chunks that were packed for it. */
  | { readonly kind: "respond"; readonly requestId: number; readonly head: Uint8Array }
  | { readonly kind: "refuse"; readonly requestId: number; readonly body: Uint8Array }
  /** Closes the data channels that this peer has opened. */
  | { readonly kind: "drop"; readonly peer: string }
  | { readonly kind: "hang_up"; readonly channel: number };

/** A peer's response, without the bytes of its chunks. */
export interface Fetched {
  readonly head: Uint8Array;
  readonly outcomes: readonly Outcome[];
}

export type FromThread =
  | { readonly kind: "ready"; readonly port: number | undefined; readonly reason?: string }
  | { readonly kind: "done"; readonly call: number; readonly result: unknown }
  | { readonly kind: "failed"; readonly call: number; readonly error: ThreadError }
  | {
      readonly kind: "request";
      readonly requestId: number;
      readonly peer: string;
      readonly body: Uint8Array;
    }
  /** A sink has written these chunks to packs. Precedes the outcomes of their response. */
  | { readonly kind: "entries"; readonly sink: number; readonly entries: Uint8Array }
  | { readonly kind: "channel_closed"; readonly channel: number }
  /** Number of connections that peers have open to this node. */
  | { readonly kind: "connections"; readonly count: number };

export interface ThreadError {
  /** `refused`: `body` has the peer's own error. `disk`: this node's file failed, not the peer. */
  readonly reason: "channel" | "disk" | "refused";
  readonly message: string;
  readonly code?: string;
  readonly body?: Uint8Array;
}
