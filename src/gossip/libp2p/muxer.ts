/**
 * Configures yamux to send fewer frames. The library acknowledges each piece of data with a window
 * update, so that a request and its response take four encrypted messages instead of two. Like
 * yamux's original implementation, this one updates a window when half of it is used. A sender only
 * stops at an empty window.
 */
import type { MessageStream } from "@libp2p/interface";
import { yamux } from "@libp2p/yamux";

/** A stream of the library, with the private fields that are used here. */
interface Stream {
  state: number;
  recvWindow: number;
  recvWindowCapacity: number;
  sendWindowUpdate(): void;
}

/** State of a stream whose window updates carry no flags. */
const ESTABLISHED = 3;
/** Largest window of bulk streams. */
const WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * Interval of the library's pings. They only measure the round trip, and the library ignores
 * missing responses. The failure detector checks whether members are up.
 */
const PING_MS = 10 * 60_000;

/** Creates the multiplexer for libp2p's `streamMuxers`. */
export function muxer() {
  const create = yamux({
    keepAliveInterval: PING_MS,
    streamOptions: { maxStreamWindowSize: WINDOW_BYTES },
  });
  return () => {
    const factory = create();
    const make = factory.createStreamMuxer.bind(factory);
    factory.createStreamMuxer = (connection: MessageStream) => {
      const made = make(connection);
      const streams = made as unknown as { _newStream(...about: unknown[]): Stream };
      const open = streams._newStream.bind(streams);
      streams._newStream = (...about) => withHalfWindows(open(...about));
      return made;
    };
    return factory;
  };
}

function withHalfWindows(stream: Stream): Stream {
  const update = stream.sendWindowUpdate.bind(stream);
  stream.sendWindowUpdate = () => {
    const isOpen = stream.state === ESTABLISHED;
    if (isOpen && stream.recvWindowCapacity > stream.recvWindow / 2) return;
    update();
  };
  return stream;
}
