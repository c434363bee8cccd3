/**
 * The data channel thread. It does the connections, hashing, inflating and disk access, so that no
 * byte of a chunk passes through the thread that runs gossip. Its small heap matters as much: for
 * every 64 MiB of buffers, V8 walks the whole heap of the thread that allocated them, and the
 * daemon's is large.
 */
import type { ChunkManifest } from "../../domain/core.ts";
import { linkToParent } from "../../system/threads/linked-thread.ts";
import { DataChannel } from "./fetching.ts";
import type { ChunkFile, Invitation, MainMethods, Outcome, SinkTarget } from "./messages.ts";
import { ChannelServer } from "./serving.ts";
import { DiskFault, Sink, readChunks } from "./sinks.ts";

/** Number of chunks that a copy reads and writes at a time. */
const COPY_CHUNKS = 16;

const link = linkToParent();
const main = link.connect<MainMethods>();
const server = new ChannelServer({
  respond: (peer, body, pack) => main.respond(peer, body, pack),
  onConnections: (count) => main.onConnections.notify(count),
});
const dataChannels = new Map<number, DataChannel>();
const sinks = new Map<number, Sink>();

function getSink(number: number): Sink {
  const sink = sinks.get(number);
  if (sink === undefined) throw new DiskFault("the file was closed");
  return sink;
}

async function openChannel(number: number, invitation: Invitation): Promise<void> {
  const channel = new DataChannel();
  await channel.open(invitation, () => {
    dataChannels.delete(number);
    main.onChannelClosed.notify(number);
  });
  dataChannels.set(number, channel);
}

/** @param pairs of a chunk's index in that file and its index in the sink */
async function copy(
  number: number,
  from: ChunkFile,
  pairs: readonly (readonly [number, number])[],
) {
  const sink = getSink(number);
  const outcomes: Outcome[] = [];
  for (let at = 0; at < pairs.length; at += COPY_CHUNKS) {
    const some = pairs.slice(at, at + COPY_CHUNKS);
    const chunks = await readChunks(
      from,
      some.map(([index]) => index),
    );
    const put = some.map(([, to], n) => sink.put(to, chunks[n] ?? new Uint8Array()));
    outcomes.push(...(await Promise.all(put)));
  }
  return outcomes;
}

/** @param requested indexes that the peer may send; absent: the peer chooses */
function fetchChunks(
  channelNumber: number,
  sinkNumber: number,
  body: Uint8Array,
  requested: readonly number[] | undefined,
) {
  const channel = dataChannels.get(channelNumber);
  if (channel === undefined) throw new Error("the data channel is closed");
  const sink = getSink(sinkNumber);
  return channel.fetch(body, sink, requested).finally(() => {
    const entries = sink.takeEntries();
    if (entries.length > 0) main.onEntries.notify(sinkNumber, entries);
  });
}

const methods = {
  listen: server.listen.bind(server),
  invite: server.invite.bind(server),
  drop: server.drop.bind(server),
  openChannel,
  closeChannel: (number: number) => dataChannels.get(number)?.close(),
  async openSink(number: number, target: SinkTarget, manifest: ChunkManifest): Promise<void> {
    sinks.set(number, await Sink.open(target, manifest));
  },
  async closeSink(number: number): Promise<void> {
    const sink = sinks.get(number);
    sinks.delete(number);
    await sink?.close();
  },
  fetchChunks,
  copy,
};
export type ThreadMethods = typeof methods;

link.serve(methods);
