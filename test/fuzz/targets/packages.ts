/** Files in which an image lists its packages. */
import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import {
  parseApk,
  parseDistribution,
  parseDpkg,
  parseNpm,
  parsePython,
} from "../../../src/images/packages/databases.ts";
import { readGoModules } from "../../../src/images/packages/go-binary.ts";
import { Ext4Reader } from "../../../src/images/ext4/reader.ts";
import { readPackages } from "../../../src/images/packages/read-packages.ts";
import { LAYER_LIMITS } from "../../../src/formats/tar/limits.ts";
import { parseRpm } from "../../../src/images/packages/rpm.ts";
import { encode } from "../../../src/runtime/agent/frames.ts";
import { isPlainError, some, type Parser, type Target } from "../target.ts";

/** Makes an ELF file with two sections: their names, and Go's list of modules. */
function goProgram(): Buffer {
  const list = `${"<".repeat(16)}mod\ta\tv1\ndep\tb\tv2\n=>\tc\tv3\n${">".repeat(16)}`;
  const head = "\xff Go buildinf:\x08\x02".padEnd(32, "\0");
  const file = Buffer.alloc(320);
  file.write("\x7fELF\x02\x01", "latin1");
  file.writeUInt32LE(64, 40);
  file.writeUInt16LE(2, 60);
  encode(192n, 16n).copy(file, 64 + 24);
  encode(1, 0, 0n, 0n, 208n, 112n).copy(file, 128);
  file.write(".go.buildinfo", 193);
  file.write(`${head}\x06go1.22${String.fromCharCode(list.length)}${list}`, 208, "latin1");
  return file;
}

/**
 * Makes a database of four small pages: schema, interior, leaf and overflow. In a real one nearly
 * every change would hit a package's description.
 */
function smallRpm(): Buffer {
  const file = Buffer.alloc(2_048);
  const put = (at: number, hex: string) => file.write(hex.replaceAll(" ", ""), at, "hex");
  file.write("SQLite format 3\0\x02");
  put(100, "0d 0000 0001 0000 00 0070 0000 13 01 05 17 1d 00 01");
  file.write("tablePackages\x02", 119);
  put(512, "05 0000 0000 0000 00 00000003");
  put(1_024, "0d 0000 0001 0000 00 000a 8458 01 04 00 8934 00000002 00000004");
  put(1_049, "000003e8 00000006 00000000 00000001 000003e9 00000006 00000002 00000001 61003100");
  put(1_129, "00000004");
  return file;
}

/**
 * Makes an ext4 filesystem with blocks of 1 KiB: superblock, descriptor, inodes, and the folder
 * `a.egg-info` with its `PKG-INFO`, whose extent tree has a second level.
 */
function smallExt4(): Buffer {
  const file = Buffer.alloc(8_192);
  const put = (at: number, ...parts: (number | Buffer)[]) => encode(...parts).copy(file, at);
  const inode = (number: number, mode: number, size: number, ...extents: number[]) => {
    const at = 3_072 + (number - 1) * 128;
    put(at, mode, size);
    put(at + 32, 0x80000, 0, 0x1f30a, ...extents);
  };
  const entry = (at: number, number: number, name: string) => {
    put(at, number, 1_024 + name.length * 2 ** 16, Buffer.from(name));
  };
  put(1_024 + 20, 1, 0, 0, 8_192, 8_192, 8, 0, 0, 0, 0xef53);
  put(1_024 + 88, 128, 0, 0x42);
  put(2_048 + 8, 3);
  inode(2, 0o40755, 1_024, 4, 0, 0, 1, 4);
  inode(3, 0o40755, 1_024, 4, 0, 0, 1, 5);
  inode(4, 0o100644, 19, 0x10004, 0, 0, 6, 0);
  entry(4_096, 3, "a.egg-info");
  entry(5_120, 4, "PKG-INFO");
  put(6_144, 0x1f30a, 84, 0, 0, 1, 7);
  file.write("Name: a\nVersion: 1\n", 7_168);
  return file;
}

const listIn = (parse: (text: string) => unknown[], sample: string): Parser => ({
  samples: [sample],
  read: ({ text }) => some(parse(text)),
});

export const packages: Target = () => {
  const real = gunzipSync(readFileSync(new URL("../../fixtures/rpmdb.sqlite.gz", import.meta.url)));
  const rpm: Parser = {
    samples: [smallRpm()],
    read: ({ bytes }) => some(parseRpm(bytes)),
    refuses: (error) => isPlainError(error) || error instanceof RangeError,
  };
  return {
    dpkg: listIn(
      parseDpkg,
      "Package: a\nSource: b (2)\nStatus: install ok installed\nVersion: 1\n b\n\n",
    ),
    apk: listIn(parseApk, "P:musl\nV:1.2-r0\nA:x86_64\n\n"),
    python: listIn(parsePython, "Name: A_b.c\r\nVersion: 1.0\r\n\r\nText"),
    npm: {
      ...listIn(parseNpm, '{"name":"a","version":"1.0.0"}'),
      refuses: (error) => error instanceof SyntaxError,
    },
    "os-release": {
      samples: ['ID=debian\nVERSION_ID="12"\n'],
      read: ({ text }) => parseDistribution(text) || undefined,
    },
    "ext4 tree": {
      samples: [smallExt4()],
      async read({ bytes }) {
        const tree = new Ext4Reader((at, length) => bytes.subarray(at, at + length));
        return some((await readPackages(tree, LAYER_LIMITS, { find: () => undefined })).packages);
      },
      refuses: isPlainError,
    },
    rpm,
    "real rpm": { ...rpm, samples: [real], maxBytes: real.length },
    go: {
      samples: [goProgram()],
      read: ({ bytes }) =>
        readGoModules(async (at, size) => bytes.subarray(at, at + size)).then(some),
    },
  };
};
