/** Shared by the tests of the ext4 writer: entries to add, and tools that check the result. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Ext4Result } from "../../../src/images/ext4/groups.ts";
import { Ext4Writer } from "../../../src/images/ext4/writer.ts";
import type { NodeMetadata, TreeNode } from "../../../src/images/rootfs-tree.ts";

export const metadata = (change: Partial<NodeMetadata> = {}): NodeMetadata => ({
  mode: 0o644,
  uid: 0,
  gid: 0,
  mtimeSeconds: 1_700_000_000,
  mtimeNanoseconds: 123_456_789,
  xattrs: new Map(),
  ...change,
});

/** Returns random-looking bytes, equal for equal seeds. */
export function seededBytes(seed: string, length: number): Buffer {
  const parts: Buffer[] = [];
  for (let i = 0; i * 64 < length; i++) {
    parts.push(createHash("sha512").update(`${seed}:${i}`).digest());
  }
  return Buffer.concat(parts).subarray(0, length);
}

export async function putFile(
  writer: Ext4Writer,
  parent: TreeNode,
  name: string,
  content: Uint8Array,
  change: Partial<NodeMetadata> = {},
): Promise<TreeNode> {
  const file = writer.addFile(parent, name, metadata(change), content.length);
  for (let at = 0; at < content.length; at += 60_000) {
    file.write(content.subarray(at, at + 60_000));
    await writer.pressure();
  }
  file.end();
  return file.node;
}

/** Version 2 ACL as Linux passes it: owner rwx, user 70000 r--, group r-x, mask rwx, other ---. */
export const ACL = Buffer.from(
  "0200000001000700ffffffff020004007011010004000500ffffffff10000700ffffffff20000000ffffffff",
  "hex",
);

/** Adds an entry of each kind, with every kind of metadata. */
export async function everyKind(writer: Ext4Writer): Promise<void> {
  const { root } = writer;
  const x = (entries: Record<string, Uint8Array | string>) => ({
    xattrs: new Map(Object.entries(entries).map(([name, v]) => [name, Buffer.from(v)])),
  });
  const dir = writer.addDirectory(
    root,
    "dir",
    metadata({ mode: 0o1777, uid: 70_000, gid: 99_999 }),
  );
  const one = await putFile(writer, dir, "one", seededBytes("one", 100_001), { mode: 0o4755 });
  writer.addLink(root, "one-again", one);
  await putFile(writer, dir, "n".repeat(255), Buffer.from("long name"));
  await putFile(writer, root, "old", Buffer.from("1"), { mtimeSeconds: -86_400 });
  await putFile(writer, root, "late", Buffer.from("2"), { mtimeSeconds: 5_000_000_000 });
  await putFile(writer, root, "empty", Buffer.alloc(0));
  await putFile(writer, root, "cap", Buffer.from("c"), {
    ...x({ "security.capability": Buffer.from("0100000200040000000000000000000000000000", "hex") }),
  });
  await putFile(writer, root, "attrs", Buffer.from("a"), {
    ...x({ "user.a": "b", "user.long": "v".repeat(3_000), "trusted.t": "" }),
  });
  // Newer kernels derive the owner's ACL entry from the mode. Both agree in any image.
  await putFile(writer, root, "acl", Buffer.from("l"), {
    mode: 0o770,
    ...x({ "system.posix_acl_access": ACL }),
  });
  for (const length of [1, 59, 60, 4_095]) {
    writer.addSymlink(root, `link${length}`, metadata({ mode: 0o777 }), "t".repeat(length));
  }
  writer.addDevice(root, "null", metadata(), { kind: "chardev", major: 1, minor: 3 });
  writer.addDevice(root, "disk", metadata(), { kind: "blockdev", major: 300, minor: 70_000 });
  writer.addFifo(root, "pipe", metadata({ mode: 0o600 }));
}

export function scratchFolder(): { path(name: string): string; remove(): void } {
  const folder = mkdtempSync(join(tmpdir(), "templatecenter-ext4-"));
  return {
    path: (name) => join(folder, name),
    remove: () => rmSync(folder, { recursive: true, force: true }),
  };
}

export async function buildImage(
  path: string,
  fill: (writer: Ext4Writer) => Promise<void>,
  uuid: Uint8Array = Buffer.alloc(16, 7),
): Promise<Ext4Result> {
  const writer = await Ext4Writer.create(path, { uuid, sync: false });
  await fill(writer);
  return writer.finish();
}

/** Exit status and output of `e2fsck -fn`. Status 0 means no errors. */
export function fsck(path: string): { status: number | null; output: string } {
  const { status, stdout, stderr } = spawnSync("e2fsck", ["-fn", path], { encoding: "utf8" });
  return { status, output: status === 0 ? "" : stdout + stderr };
}

export const CLEAN = { status: 0, output: "" };

/** Compares two images byte by byte, but skips holes, which `cmp` would read. */
export const areSame = (one: string, other: string): boolean =>
  statSync(one).size === statSync(other).size &&
  spawnSync("qemu-img", ["compare", "-f", "raw", "-F", "raw", one, other]).status === 0;

/** Returns debugfs's response to one request. */
export const debugfs = (path: string, request: string): Buffer =>
  spawnSync("debugfs", ["-R", request, path]).stdout;

/**
 * Runs a shell script with the image mounted at `$M`. The mount namespace is the script's own, so
 * that no mount remains. Throws with the output when the script fails.
 */
export function mounted(path: string, options: string, script: string): string {
  const mount = `M=$(mktemp -d); mount -o loop,${options} "$0" "$M" || exit 9`;
  const after = `cd /; umount "$M" && rmdir "$M"`;
  const run = spawnSync("unshare", ["-m", "bash", "-ec", `${mount}\n${script}\n${after}`, path], {
    encoding: "utf8",
    maxBuffer: 64 * 1024 * 1024,
  });
  if (run.status !== 0) throw new Error(`status ${run.status}: ${run.stdout}${run.stderr}`);
  return run.stdout;
}
