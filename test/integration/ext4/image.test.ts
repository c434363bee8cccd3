import { createHash } from "node:crypto";
import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { verifyImage } from "../../../src/images/ext4/verify.ts";
import { Ext4Writer } from "../../../src/images/ext4/writer.ts";
import { sharedChunkRatio } from "../../support/shared-chunks.ts";
import {
  ACL,
  CLEAN,
  everyKind,
  areSame,
  buildImage,
  debugfs,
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

test("the kernel shows every kind of entry exactly as added", async () => {
  const path = scratch.path("kinds");
  await buildImage(path, everyKind);
  expect(fsck(path)).toEqual(CLEAN);
  const listing = mounted(
    path,
    "ro,noload",
    `cd "$M"; find . -mindepth 1 ! -name lost+found -printf '%P|%y|%m|%U|%G|%n|%s|%T@\\n' | sort
     stat -c '%n %t %T' null disk; TZ=UTC stat -c %y old; sha256sum dir/one one-again | cut -c1-64
     getfattr -d -e hex -m - cap attrs acl`,
  );
  const has = (line: string) => expect(listing).toContain(`${line}\n`);
  has("dir|d|1777|70000|99999|2|4096|1700000000.1234567890");
  has("dir/one|f|4755|0|0|2|100001|1700000000.1234567890");
  has("one-again|f|4755|0|0|2|100001|1700000000.1234567890");
  has(`dir/${"n".repeat(255)}|f|644|0|0|1|9|1700000000.1234567890`);
  has("late|f|644|0|0|1|1|5000000000.1234567890");
  has("1969-12-31 00:00:00.123456789 +0000");
  for (const n of [1, 59, 60, 4_095]) has(`link${n}|l|777|0|0|1|${n}|1700000000.1234567890`);
  has("pipe|p|600|0|0|1|0|1700000000.1234567890");
  has("null 1 3");
  has("disk 12c 11170");
  expect(listing.split(sha(seededBytes("one", 100_001))).length).toBe(3);
  has("security.capability=0x0100000200040000000000000000000000000000");
  has(`user.long=0x${"76".repeat(3_000)}`);
  has("user.a=0x62");
  has(`system.posix_acl_access=0x${ACL.toString("hex")}`);
  expect(listing).toMatch(/^trusted\.t(=0x)?$/m);
});

test("two builds have the same bytes, and the manifest matches the file", async () => {
  const results = [];
  for (const name of ["twin-a", "twin-b"])
    results.push(await buildImage(scratch.path(name), everyKind));
  const [a, b] = results;
  expect(a?.digest).toBe(b?.digest);
  expect(areSame(scratch.path("twin-a"), scratch.path("twin-b"))).toBe(true);
  expect((await verifyImage(scratch.path("twin-a"), a?.manifest)).digest).toBe(a?.digest);
  expect(sharedChunkRatio(a!.manifest, b!.manifest)).toBe(1);
});

test("replaced or removed content is nowhere in the file", async () => {
  const path = scratch.path("freed");
  const secret = Buffer.from("SECRET-THAT-A-LATER-LAYER-REMOVES".repeat(40));
  const result = await buildImage(path, async (writer) => {
    await putFile(writer, writer.root, "kept", Buffer.from("kept"));
    await putFile(writer, writer.root, "small", secret);
    const large = Buffer.concat(Array.from({ length: 300 }, () => secret));
    await putFile(writer, writer.root, "large", large);
    await putFile(writer, writer.root, "after", Buffer.from("after"));
    writer.remove(writer.root, "small");
    await putFile(writer, writer.root, "large", Buffer.from("now small"));
  });
  expect(fsck(path)).toEqual(CLEAN);
  await verifyImage(path, result.manifest);
  const file = openSync(path, "r");
  const head = Buffer.alloc(8 * 1024 * 1024);
  readSync(file, head, 0, head.length, 0);
  closeSync(file);
  expect(head.includes("SECRET")).toBe(false);
  expect(head.includes("now small")).toBe(true);
  expect(debugfs(path, "cat /kept").toString()).toBe("kept");
});

test("a file can be read back while its chunk is still being written", async () => {
  const path = scratch.path("reread");
  const large = seededBytes("large", 3_000_000);
  await buildImage(path, async (writer) => {
    const small = await putFile(writer, writer.root, "small", Buffer.from("bundle"));
    const node = await putFile(writer, writer.root, "large", large);
    expect(Buffer.from(await writer.readFile(small)).toString()).toBe("bundle");
    expect(sha(await writer.readFile(node))).toBe(sha(large));
    await putFile(writer, writer.root, "small", Buffer.from("bundle and more"));
    for (let i = 0; i < 5; i++) {
      const node = await putFile(writer, writer.root, `next${i}`, Buffer.from(`${i}`));
      expect(Buffer.from(await writer.readFile(node)).toString()).toBe(`${i}`);
    }
  });
  expect(fsck(path)).toEqual(CLEAN);
  expect(debugfs(path, "cat /small").toString()).toBe("bundle and more");
  expect(debugfs(path, "cat /next4").toString()).toBe("4");
});

test("a hard link can replace the folder that held its only other name", async () => {
  const path = scratch.path("relinked");
  await buildImage(path, async (writer) => {
    const folder = writer.addDirectory(writer.root, "d", metadata({ mode: 0o755 }));
    writer.addLink(writer.root, "d", await putFile(writer, folder, "x", Buffer.from("content")));
  });
  expect(fsck(path)).toEqual(CLEAN);
  expect(debugfs(path, "cat /d").toString()).toBe("content");
});

test("aborting leaves no file", async () => {
  const path = scratch.path("aborted");
  const writer = await Ext4Writer.create(path, { uuid: Buffer.alloc(16), sync: false });
  await putFile(writer, writer.root, "a", seededBytes("a", 5_000_000));
  writer.addFile(writer.root, "half", metadata(), 10).write(Buffer.from("half"));
  await writer.abort();
  expect(existsSync(path)).toBe(false);
});
