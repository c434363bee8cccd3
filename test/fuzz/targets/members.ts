/** Frames and messages of other members, and the rows in which their entries are stored. */
import assert from "node:assert/strict";
import { deflateRawSync } from "node:zlib";
import type { Stream } from "@libp2p/interface";
import type { ZodType } from "zod";
import { AppError, ENTRY_SCHEMAS, type EntryKind } from "../../../src/domain/index.ts";
import { take } from "../../../src/gossip/channels/fetching.ts";
import { Sink } from "../../../src/gossip/channels/sinks.ts";
import { createChannelSplitter, decodeFrame } from "../../../src/gossip/channels/frames.ts";
import {
  FRAME_BYTES,
  MESSAGE,
  encodeFrame,
  followMessages,
} from "../../../src/gossip/libp2p/frames.ts";
import { decodeFailure, encodeFailure } from "../../../src/gossip/ports/failure.ts";
import { decodeJson, encodeJson } from "../../../src/gossip/ports/json-body.ts";
import * as registers from "../../../src/gossip/registers/messages.ts";
import * as swarm from "../../../src/gossip/swarm/messages.ts";
import * as sync from "../../../src/gossip/sync/messages.ts";
import { canonicalValue, entryCodec } from "../../../src/storage/codec.ts";
import { createManifest } from "../../support/storage.ts";
import { generateExamples, schemasIn } from "../examples.ts";
import { codes, writeInputFile, mapValues, some, type Parser, type Target } from "../target.ts";

const FRAMES = Buffer.concat(
  ["first", "", "x".repeat(40)].map((body, at) => encodeFrame(MESSAGE, at, Buffer.from(body))),
);

export const frames: Target = () => ({
  libp2p: {
    samples: [FRAMES],
    isStream: true,
    refuses: codes("wire_invalid"),
    read({ pieces }) {
      const found: unknown[] = [];
      const ended = new AbortController();
      const abort = (error: unknown) => ended.abort(error);
      const stream = Object.assign(new EventTarget(), { readStatus: "readable", abort });
      const note = (number: number, body: Uint8Array) => found.push([number, Buffer.from(body)]);
      followMessages(stream as unknown as Stream, () => FRAME_BYTES, note, abort);
      for (const data of pieces)
        stream.dispatchEvent(Object.assign(new Event("message"), { data }));
      ended.signal.throwIfAborted();
      return some(found);
    },
  },
  lane: {
    samples: [FRAMES],
    isStream: true,
    refuses: (error) => error instanceof RangeError && error.message.endsWith("is too long"),
    read({ pieces }) {
      const found: unknown[] = [];
      const splitter = createChannelSplitter(FRAME_BYTES);
      for (const piece of pieces) found.push(...Array.from(splitter.read(piece), decodeFrame));
      return some(found);
    },
  },
});

const refuses = codes("wire_invalid");

/** Members pass on and store what they accept, so writing it again must not fail. */
export const jsonMessage = (schema: ZodType): Parser => ({
  samples: generateExamples(schema),
  refuses,
  read: ({ bytes }) => encodeJson(decodeJson(schema, bytes, "the message")),
});

function chunkTable(): Parser {
  const chunk = Buffer.from("a chunk, a chunk");
  const packed = deflateRawSync(chunk);
  return {
    samples: [
      {
        chunks: [
          [0, chunk.length, false],
          [0, packed.length, true],
        ],
      },
    ],
    async read({ bytes }) {
      const sink = await Sink.open(writeInputFile(""), createManifest(chunk));
      const response = Buffer.concat([Buffer.alloc(4), bytes, chunk, packed]);
      response.writeUInt32LE(bytes.length);
      const { outcomes } = await take(response, { sink, requested: undefined }).finally(() =>
        sink.close(),
      );
      return outcomes.includes("written") || undefined;
    },
  };
}

export const wire: Target = () => ({
  ...mapValues({ ...schemasIn(sync), ...schemasIn(registers) }, jsonMessage),
  "table of chunks": chunkTable(),
  ...mapValues(schemasIn(swarm), (schema) => ({
    samples: generateExamples(schema).map((head) =>
      swarm.encodeMessage(head, [Buffer.from("data")]),
    ),
    refuses,
    repair: (bytes) => {
      if (bytes.length >= 8) bytes.writeUInt32LE(bytes.length - 8);
    },
    read: ({ bytes }) => swarm.decodeMessage(schema, bytes),
  })),
  ...mapValues(ENTRY_SCHEMAS, (schema, k) => ({
    samples: generateExamples(schema).map((x) => ({ o: "a", k, i: "id", n: 1, x })),
    refuses,
    read({ bytes }) {
      const parsed = sync.fromWire(sync.decode(sync.wireEntrySchema, bytes));
      if (typeof parsed === "string") return undefined;
      const { kind, version, value } = parsed.entry;
      const row = { version, sequence: 1, value: value && canonicalValue(kind, value) };
      return entryCodec(kind).decode(entryCodec(kind).encode(row));
    },
  })),
  failure: {
    samples: [encodeFailure(new AppError("not_found", "it is gone", { meta: { id: "a" } }))],
    read({ bytes }) {
      const { code, message, meta } = decodeFailure("peer", bytes);
      assert.equal(typeof meta, "object");
      return code === "peer_unreachable" ? undefined : encodeJson({ message, meta });
    },
  },
});

export const rows: Target = () =>
  mapValues(ENTRY_SCHEMAS, (schema, kind) => ({
    samples: generateExamples(schema).map(
      (value) => `1:${JSON.stringify({ version: 2, sequence: 3, value })}`,
    ),
    refuses: codes("catalog_corrupt", "catalog_too_new"),
    read: ({ text }) => entryCodec(kind as EntryKind).decode(text),
  }));
