/**
 * The two ends of a connection in memory. Unlike with `duplexPair` of Node.js, destroying an end
 * works like closing a socket: the other end reads what was written before, and then ends.
 */
import { Duplex } from "node:stream";

export function createConnectionPair(): readonly [Duplex, Duplex] {
  /** By end: the callback of a write that waits for the other end's reader. */
  const waiting = new Map<0 | 1, () => void>();
  const createEnd = (own: 0 | 1, other: 0 | 1): Duplex => {
    const releaseWriter = (): void => {
      const done = waiting.get(other);
      waiting.delete(other);
      done?.();
    };
    // An HTTP parser must not get data from within its own callbacks.
    const pushEnd = () => process.nextTick(() => ends[other].push(null));
    return new Duplex({
      read: releaseWriter,
      writev(chunks, done) {
        const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer));
        process.nextTick(() => {
          if (bytes.length === 0 || ends[other].destroyed || ends[other].push(bytes)) done();
          else waiting.set(own, done);
        });
      },
      final(done) {
        pushEnd();
        done();
      },
      destroy(_error, done) {
        pushEnd();
        releaseWriter();
        done(null);
      },
    });
  };
  const ends = [createEnd(0, 1), createEnd(1, 0)] as const;
  return ends;
}
