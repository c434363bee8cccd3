/** Filesystems with the highest supported number of entries and file size. */
import { createHash } from "node:crypto";
import { afterAll, expect, test } from "vitest";
import { Ext4Writer } from "../../../src/images/ext4/writer.ts";
import { sharedChunkRatio } from "../../support/shared-chunks.ts";
import {
  CLEAN,
  everyKind,
  buildImage,
  fsck,
  metadata,
  mounted,
  putFile,
  scratchFolder,
  seededBytes,
} from "./image-builder.ts";

const scratch = scratchFolder();
afterAll(() => scratch.remove());

const sha = (bytes: Uint8Array) => createHash("sha256").update(bytes).digest("hex");

test("a guest can write to, delete from and fill the filesystem, and e2fsck still finds no error", async () => {
  const path = scratch.path("writable");
  await buildImage(path, async (writer) => {
    await everyKind(writer);
    const many = writer.addDirectory(writer.root, "many", metadata({ mode: 0o755 }));
    for (let i = 0; i < 3_000; i++) await putFile(writer, many, `name-${i}`, Buffer.from(`${i}`));
  });
  mounted(
    path,
    "rw",
    `cd "$M"; for i in $(seq 2000); do echo $i > many/added-$i; done; rm many/name-1*; rm -r dir
     test "$(cat many/name-2999)" = 2999; test ! -e many/name-1000; setfattr -n user.q -v 1 attrs
     head -c 16M /dev/urandom > some; while cat some; do :; done > fill 2>/dev/null
     sync -f .; test -s fill; rm some fill`,
  );
  expect(fsck(path)).toEqual(CLEAN);
});

test("folders above 65 000 entries are hash trees in which the kernel finds every name", async () => {
  const path = scratch.path("wide");
  await buildImage(path, async (writer) => {
    const wide = writer.addDirectory(writer.root, "wide", metadata({ mode: 0o755 }));
    for (let i = 0; i < 100_000; i++) writer.addFile(wide, `entry-${i}`, metadata(), 0).end();
    const deep = writer.addDirectory(writer.root, "folders", metadata({ mode: 0o755 }));
    for (let i = 0; i < 65_001; i++) writer.addDirectory(deep, `d${i}`, metadata({ mode: 0o755 }));
  });
  expect(fsck(path)).toEqual(CLEAN);
  const seen = mounted(
    path,
    "ro,noload",
    `cd "$M/wide"; stat -c %h ../folders; for i in 0 1 777 65536 99999; do stat -c %n entry-$i; done
     seq -f 'entry-%.0f' 0 99999 | xargs stat -c %n | wc -l`,
  );
  expect(seen.trim().split("\n")).toEqual([
    ...["1", "entry-0", "entry-1", "entry-777", "entry-65536", "entry-99999", "100000"],
  ]);
});

test("files above 4 GiB, with holes and across backup groups, are read back correctly", async () => {
  const path = scratch.path("large");
  const megabyte = seededBytes("mb", 1024 * 1024);
  await buildImage(path, async (writer) => {
    const sparse = writer.addFile(writer.root, "sparse", metadata(), 5 * 2 ** 30);
    // One kilobyte in every 2 MiB, which needs more extents than one tree block holds.
    for (let i = 0; i < 2_560; i++) {
      sparse.skip(2 * 1024 * 1024 - 1_024);
      sparse.write(megabyte.subarray(0, 1_024));
    }
    sparse.end();
    const solid = writer.addFile(writer.root, "solid", metadata(), 320 * megabyte.length);
    for (let i = 0; i < 320; i++) {
      solid.write(megabyte);
      await writer.pressure();
    }
    solid.end();
  });
  expect(fsck(path)).toEqual(CLEAN);
  const expected = createHash("sha256");
  for (let i = 0; i < 320; i++) expected.update(megabyte);
  const script = `cd "$M"; sha256sum < solid; stat -c '%s %b' sparse
    tail -c 1024 sparse | sha256sum; head -c 2096128 sparse | tr -d '\\0' | wc -c`;
  const [solid, size, tail, zeros] = mounted(path, "ro,noload", script).trim().split("\n");
  expect(solid).toContain(expected.digest("hex"));
  expect(size?.split(" ")[0]).toBe(`${5 * 2 ** 30}`);
  expect(Number(size?.split(" ")[1])).toBeLessThan(2_600 * 8);
  expect(tail).toContain(sha(megabyte.subarray(0, 1_024)));
  expect(zeros?.trim()).toBe("0");
});

test("300 000 empty files get as many inodes", async () => {
  const path = scratch.path("empties");
  await buildImage(path, async (writer) => {
    for (let i = 0; i < 300_000; i++) writer.addFile(writer.root, `e${i}`, metadata(), 0).end();
    // Bytes above 127 are hashed as unsigned, as the superblock's flag requires.
    const high = writer.addDirectory(writer.root, "high", metadata());
    for (let i = 0; i < 500; i++) writer.addFile(high, `\xe9\xff${i}`, metadata(), 0).end();
  });
  expect(fsck(path)).toEqual(CLEAN);
});

test("a version with 4 % new bytes and appended lines shares nine chunks in ten", async () => {
  const random = seededBytes("pool", 4 * 1024 * 1024);
  const fill = (next: boolean) => async (writer: Ext4Writer) => {
    for (let i = 0; i < 4_000; i++) {
      const name = `folder${i % 200}`;
      const folder =
        writer.child(writer.root, name) ??
        writer.addDirectory(writer.root, name, metadata({ mode: 0o755 }));
      if (next && i === 100) {
        await putFile(writer, writer.root, "new", seededBytes("new", 5_500_000));
      }
      const size = i % 40 === 0 ? 600_000 + ((i * 7_919) % 1_200_000) : (i * 7_919) % 9_000;
      const head = Buffer.from(`${i}\n`);
      const start = (i * 6_151) % 2_000_000;
      const line = next && i % 150 === 3 ? "one more line\n" : "";
      const body = Buffer.concat([head, random.subarray(start, start + size), Buffer.from(line)]);
      await putFile(writer, folder, `file${i}`, body);
    }
  };
  const before = await buildImage(scratch.path("v1"), fill(false), Buffer.alloc(16, 1));
  const after = await buildImage(scratch.path("v2"), fill(true), Buffer.alloc(16, 2));
  expect(sharedChunkRatio(before.manifest, after.manifest)).toBeGreaterThan(0.9);
});
