import { Duplex, type Readable, type Writable } from "node:stream";

/** Node.js documents this form of `Duplex.from`, but its types have it only for web streams. */
export const joinStreams = (pair: { readable: Readable; writable: Writable }): Duplex =>
  Duplex.from(pair as unknown as ReadableWritablePair);
