/**
 * The data channel thread. It does the connections, hashing, inflating and disk access, so that no
 * byte of a chunk passes through the thread that runs gossip. Its small heap matters as much: for
 * every 64 MiB of buffers, V8 walks the whole heap of the thread that allocated them, and the
 * daemon's is large.
 */
import { parentPort, workerData } from "node:worker_threads";
import { DataChannel, PeerError } from "./fetching.ts";
import type { Call, FromThread, ThreadError, ThreadOptions, ToThread } from "./messages.ts";
import { ChannelServer } from "./serving.ts";
import { DiskFault, Sink, readChunks } from "./sinks.ts";

/** Number of chunks that a copy reads and writes at a time. */
const COPY_CHUNKS = 16;

const say = (message: FromThread): void => parentPort?.postMessage(message);
const server = new ChannelServer(say);
const dataChannels = new Map<number, DataChannel>();
const sinks = new Map<number, Sink>();

function getSink(number: number): Sink {
  const sink = sinks.get(number);
  if (sink === undefined) throw new DiskFault("the file was closed");
  return sink;
}

async function openChannel(
  number: number,
  invitation: Parameters<DataChannel["open"]>[0],
): Promise<void> {
  const channel = new DataChannel();
  await channel.open(invitation, () => {
    dataChannels.delete(number);
    say({ kind: "channel_closed", channel: number });
  });
  dataChannels.set(number, channel);
}

async function copy({ sink: number, from, pairs }: Extract<Call, { kind: "copy" }>) {
  const sink = getSink(number);
  const outcomes = [];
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

async function perform(call: Call): Promise<unknown> {
  switch (call.kind) {
    case "invite":
      return server.invite(call.id, call.key, call.peer);
    case "connect":
      return openChannel(call.channel, call.invitation);
    case "fetch": {
      const channel = dataChannels.get(call.channel);
      if (channel === undefined) throw new Error("the data channel is closed");
      const sink = getSink(call.sink);
      return channel.fetch(call.body, sink, call.requested).finally(() => {
        const entries = sink.takeEntries();
        if (entries.length > 0) say({ kind: "entries", sink: call.sink, entries });
      });
    }
    case "open":
      return void sinks.set(call.sink, await Sink.open(call.target, call.manifest));
    case "close": {
      const sink = sinks.get(call.sink);
      sinks.delete(call.sink);
      return sink?.close();
    }
    case "copy":
      return copy(call);
    case "pack":
      return server.pack(call.requestId, call.file, call.indexes);
  }
}

function toThreadError(error: unknown): ThreadError {
  const { message, cause } = error instanceof Error ? error : new Error(String(error));
  if (error instanceof PeerError) return { reason: "refused", message, body: error.body };
  if (!(error instanceof DiskFault)) return { reason: "channel", message };
  const inner = cause instanceof Error ? cause : undefined;
  const code = inner !== undefined && "code" in inner ? String(inner.code) : undefined;
  return { reason: "disk", message: inner?.message ?? message, ...(code && { code }) };
}

parentPort?.on("message", (message: ToThread) => {
  switch (message.kind) {
    case "respond":
      return server.respond(message.requestId, message.head);
    case "refuse":
      return server.refuse(message.requestId, message.body);
    case "drop":
      return server.drop(message.peer);
    case "hang_up":
      return dataChannels.get(message.channel)?.close();
    default: {
      const { call } = message;
      perform(message).then(
        (result) => say({ kind: "done", call, result }),
        (error: unknown) => say({ kind: "failed", call, error: toThreadError(error) }),
      );
    }
  }
});

server.listen(workerData as ThreadOptions).then(
  (port) => say({ kind: "ready", port }),
  (error: unknown) => say({ kind: "ready", port: undefined, reason: toThreadError(error).message }),
);
