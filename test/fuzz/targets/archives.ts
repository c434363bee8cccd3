/** Layers, archives of images, their compression, and bundles. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { crc32, gzipSync, inflateRawSync, type InflateRaw } from "node:zlib";
import { execFileSync } from "node:child_process";
import { readExt4 } from "../../../src/cli/import-cubesandbox/rootfs.ts";
import { readBundle } from "../../../src/daemon/control/bundles/read.ts";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { listArchive } from "../../../src/formats/archives.ts";
import { Ext4Writer } from "../../../src/images/ext4/writer.ts";
import { layerContent } from "../../../src/images/layers/layer-content.ts";
import { applyLayer } from "../../../src/images/layers/layer-stream.ts";
import { LAYER_LIMITS } from "../../../src/formats/tar/limits.ts";
import { Overlay } from "../../../src/images/layers/overlay.ts";
import type { RootfsTree } from "../../../src/images/rootfs-tree.ts";
import { openArchive } from "../../../src/formats/oci/archive.ts";
import { decompress } from "../../../src/formats/compression/decompress.ts";
import { ownMemory } from "../../../src/formats/compression/pieces.ts";
import { encode } from "../../../src/runtime/agent/frames.ts";
import {
  decodeChunkManifest,
  encodeChunkManifest,
  parseBundleManifest,
} from "../../../src/domain/index.ts";
import { aManifest, createBundle } from "../../support/bundle.ts";
import { sha256 } from "../../support/layers.ts";
import { MemoryTree, listTree } from "../../support/memory-tree.ts";
import { TarBuilder } from "../../support/tar-builder.ts";
import {
  codes,
  writeInputFile,
  scratchPath,
  toStream,
  type Input,
  type Target,
} from "../target.ts";
import { openScratch } from "../../../src/images/source/prefetch.ts";

const SPARSE = { "GNU.sparse.major": "1", "GNU.sparse.minor": "0", "GNU.sparse.realsize": "900" };
const OLD_SPARSE = [
  { at: 386, bytes: "00000000004\x0000000000003\0" },
  { at: 483, bytes: "00000000020\0" },
];
const ACL = "\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x07\0\0\0";
const TARS = [
  new TarBuilder()
    .directory("d")
    .file("d/a", "x".repeat(70))
    .symlink("l", "d")
    .file("l/b", "1")
    .hardlink("h", "d/a")
    .file("d/.wh.a")
    .file("d/.wh..wh..opq")
    .header({ name: "c", type: "3", major: 1, minor: 3 }),
  new TarBuilder()
    .longName(`d/${"n".repeat(150)}`)
    .file("n", "y")
    .pax({ uid: "7" }, "g")
    .pax({ path: "p", size: "3", mtime: "1.5", "SCHILY.xattr.user.a": "b" })
    .file("x", "abc")
    .pax({ "SCHILY.xattr.system.posix_acl_access": ACL })
    .file("acl"),
  new TarBuilder()
    .pax({ "GNU.sparse.map": "1,2,4,1", "GNU.sparse.size": "9" })
    .file("s", "123")
    .pax(SPARSE)
    .file("s1", `${"1\n0\n3\n".padEnd(512, "\0")}abc`)
    .file("old", "abc", { type: "S", magic: "ustar  \0", raw: OLD_SPARSE }),
].map((builder) => builder.build());

function repair(bytes: Buffer): void {
  for (let at = 0; at + 512 <= bytes.length; at += 512) {
    if (bytes.toString("latin1", at + 257, at + 262) !== "ustar") continue;
    bytes.fill(32, at + 148, at + 156);
    const sum = bytes.subarray(at, at + 512).reduce((total, byte) => total + byte, 0);
    bytes.write(`${sum.toString(8).padStart(6, "0")}\0 `, at + 148, "latin1");
  }
}

const layer = { samples: TARS, repair, refuses: codes("image_refused") };

async function unpack(tree: RootfsTree, { bytes, pieces }: Input): Promise<void> {
  const limits = LAYER_LIMITS;
  const run = { tree, limits, overlay: new Overlay(tree, limits), expandedBytes: 0, blobBytes: 0 };
  const facts = { digest: sha256(bytes), diffId: "", sizeBytes: bytes.length };
  await applyLayer(run, 0, layerContent(facts, toStream(pieces), ownMemory()));
}

export const tar: Target = () => ({
  layer: {
    ...layer,
    isStream: true,
    async read(input) {
      const tree = new MemoryTree();
      await unpack(tree, input);
      return listTree(tree);
    },
  },
  upload: {
    ...layer,
    isStream: true,
    refuses: codes("invalid_request"),
    read: ({ pieces }) => listArchive(toStream(pieces)),
  },
  "image archive": {
    ...layer,
    async read({ bytes }) {
      const archive = await openArchive(writeInputFile(bytes), () =>
        openScratch(scratchPath(""), "archive.part"),
      );
      await archive.close();
      return archive;
    },
  },
});

/** The counts of a filesystem with one block, up to its magic number. */
const SUPERBLOCK = encode(Buffer.alloc(1_024), 16, 1, 0, 1, 5, 1, 0, 0, 8, 8, 16, 0, 0, 0, 0xef53);

export const ext4: Target = () => ({
  superblock: {
    samples: [SUPERBLOCK],
    refuses: codes("artifact_corrupt"),
    async read({ bytes }) {
      const found = await readExt4(writeInputFile(bytes));
      assert.ok(Object.values(found).every((value) => Number.isFinite(value) && value >= 0));
      return found;
    },
  },
  layer: {
    ...layer,
    async read(input) {
      const path = scratchPath("image");
      // A thread that was ended has left its file.
      rmSync(path, { force: true });
      const writer = await Ext4Writer.create(path, { uuid: new Uint8Array(16), sync: false });
      try {
        await unpack(writer, input);
        return await writer.finish();
      } finally {
        await writer.abort();
      }
    },
  },
});

const GZIP_HEADER_BYTES = 10;
const GZIP_TRAILER_BYTES = 8;

/** Returns undefined for damaged data. */
function inflate(bytes: Buffer): { buffer: Buffer; engine: InflateRaw } | undefined {
  try {
    // Node's types lack the result of the option `info`.
    return inflateRawSync(bytes, { info: true }) as unknown as ReturnType<typeof inflate>;
  } catch {
    return undefined;
  }
}

/** Corrects the checksum and the length of each member, up to the first damaged member. */
function repairGzip(bytes: Buffer): void {
  for (let at = 0; at < bytes.length; at += GZIP_TRAILER_BYTES) {
    const member = inflate(bytes.subarray(at + GZIP_HEADER_BYTES));
    if (member === undefined) return;
    at += GZIP_HEADER_BYTES + member.engine.bytesWritten;
    if (at + GZIP_TRAILER_BYTES > bytes.length) return;
    bytes.writeUInt32LE(crc32(member.buffer), at);
    bytes.writeUInt32LE(member.buffer.length, at + 4);
  }
}

export const compression: Target = () => {
  const input = Buffer.concat(TARS);
  const createParser = (packed: Buffer) => ({
    samples: [packed, Buffer.concat([packed, packed])],
    isStream: true,
    refuses: codes("image_refused"),
    async read({ pieces }: Input) {
      const hash = createHash("sha256");
      for await (const bytes of decompress(toStream(pieces))) hash.update(bytes);
      return hash.digest("hex");
    },
  });
  const zstd = execFileSync("zstd", ["--no-check", `--stream-size=${input.length}`], { input });
  return {
    gzip: { ...createParser(gzipSync(input)), repair: repairGzip },
    zstd: createParser(zstd),
  };
};

export const bundle: Target = async () => {
  const path = writeInputFile(Buffer.alloc(70_000, "words "));
  const handle = await open(path);
  const file = {
    dir: "",
    path,
    handle,
    close: () => handle.close(),
    ...(await readManifest(path)),
  };
  const whole = await createBundle(file).finally(file.close);
  const ignore = async () => undefined;
  const reader = { onManifest: ignore, onFile: async () => ({ write: ignore }) };
  const refuses = codes("bundle_invalid");
  return {
    whole: {
      samples: [whole],
      repair,
      refuses,
      isStream: true,
      read: ({ pieces }) => readBundle(toStream(pieces), reader),
    },
    manifest: {
      samples: [aManifest(file)],
      refuses,
      read: ({ bytes }) => JSON.stringify(parseBundleManifest(bytes)),
    },
    chunks: {
      samples: [encodeChunkManifest(file.manifest)],
      read: ({ bytes }) => decodeChunkManifest(bytes),
      refuses: (error) => error instanceof RangeError && error.message.includes("chunk manifest"),
    },
  };
};
