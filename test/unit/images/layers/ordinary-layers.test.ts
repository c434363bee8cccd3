/** Habits of the tools that make layers. Docker, skopeo and umoci read all of these. */
import { describe, expect, it } from "vitest";
import { applyLayers, collectNotes, captureError } from "../../../support/layers.ts";
import { listTree, nodeAt } from "../../../support/memory-tree.ts";
import { tarHeader, TarBuilder } from "../../../support/tar-builder.ts";

const tar = () => new TarBuilder();
const tree = async (...layers: (TarBuilder | Buffer)[]) =>
  listTree(
    await applyLayers(layers.map((layer) => (Buffer.isBuffer(layer) ? layer : layer.build()))),
  );

describe("paths that lead past the image's root", () => {
  const debian = tar().directory("run").file("run/old", "1").symlink("var/run", "/run");

  it("follow absolute links inside of the image", async () => {
    const upper = tar().file("var/run/app/pid", "1").hardlink("pid", "var/run/app/pid");
    const all = ["pid=1", "run/", "run/app/", "run/app/pid=1", "run/old=1", "var/"];
    expect(await tree(debian, upper)).toEqual([...all, "var/run -> /run"]);
    expect(await tree(debian, tar().file("var/run/.wh.old"))).toEqual([
      "run/",
      "var/",
      "var/run -> /run",
    ]);
  });

  it("stop at the root for links with more .. than there are folders", async () => {
    const lower = tar().symlink("a/up", "../../../../b").symlink("top", "../..");
    expect(await tree(lower, tar().file("a/up/x", "1").file("top/y", "2"))).toEqual([
      "a/",
      "a/up -> ../../../../b",
      "b/",
      "b/x=1",
      "top -> ../..",
      "y=2",
    ]);
  });

  it("are resolved in names of entries and of hard links", async () => {
    const layer = tar()
      .directory("./../")
      .file("./../guava/x.jar", "1")
      .file("usr/lib/../share/y", "2")
      .hardlink("z", "../../guava/x.jar");
    expect(await tree(layer)).toEqual([
      "guava/",
      "guava/x.jar=1",
      "usr/",
      "usr/share/",
      "usr/share/y=2",
      "z=1",
    ]);
  });
});

describe("entries without a folder of their own", () => {
  it("replace a file of an earlier layer by a folder, as overlayfs shows it", async () => {
    const lower = tar().file("app", "1").symlink("l", "app");
    expect(await tree(lower, tar().file("app/main", "2"))).toEqual([
      "app/",
      "app/main=2",
      "l -> app",
    ]);
    expect(await captureError([lower.build(), tar().file("l/main", "2").build()])).toBe(
      "parent_not_directory",
    );
  });
});

describe("attributes that ext4 does not have", () => {
  it("are left out with one line for all of them", async () => {
    const mac = { "SCHILY.xattr.com.apple.provenance": "\x01\x02\0" };
    const layer = tar().pax(mac).directory("app").pax(mac).file("app/main", "1");
    for (const name of [
      "btrfs.compression",
      "user.overlay.opaque",
      "system.cifs_acl",
      "system.ntfs_acl",
      "user.",
    ]) {
      layer.pax({ [`LIBARCHIVE.xattr.${name}`]: "AQIA", "SCHILY.xattr.user.kept": "1" }).file(name);
    }
    const made = await applyLayers([layer.build()]);
    expect([...(nodeAt(made, "app")?.metadata.xattrs ?? [])]).toEqual([]);
    expect([...(nodeAt(made, "btrfs.compression")?.metadata.xattrs.keys() ?? [])]).toEqual([
      "user.kept",
    ]);
    expect(await collectNotes(layer.build())).toEqual([
      "left out: extended attributes of other systems (7, such as com.apple.provenance of app)",
    ]);
  });

  it("keep the others if they are too large or malformed", async () => {
    const capability = "\x01\0\0\x02\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    const records = {
      "SCHILY.xattr.user.huge": "v".repeat(70_000),
      "SCHILY.xattr.user.big": "v".repeat(3000),
      "SCHILY.xattr.user.large": "v".repeat(3500),
      "SCHILY.xattr.system.posix_acl_access": "no acl",
      "SCHILY.xattr.security.capability": capability,
    };
    const layer = tar().pax(records).file("ping").build();
    const kept = nodeAt(await applyLayers([layer]), "ping")?.metadata.xattrs;
    expect([...(kept?.keys() ?? [])]).toEqual(["user.big", "security.capability"]);
    expect(await collectNotes(layer)).toEqual([
      "left out: extended attributes that ext4 cannot hold " +
        "(3, such as system.posix_acl_access of ping)",
    ]);
  });
});

describe("headers that other readers accept", () => {
  it("may state sizes for entries without data", async () => {
    const layer = tar()
      .file("a", "1")
      .symlink("l", "a", { size: 1 })
      .hardlink("h", "a", { size: 1 })
      .directory("d", { size: 4096 })
      .pax({ size: "5" })
      .directory("e")
      .header({ name: "p", type: "6", size: 9 });
    expect(await tree(layer)).toEqual(["a=1", "d/", "e/", "h=1", "l -> a", "p fifo"]);
  });

  it("may have old bytes behind names and numbers", async () => {
    const raw = [{ at: 124, bytes: "0000001\0junk" }];
    const layer = tar().file("a\0old name", "1", { raw }).symlink("l", "a\0old").longName("b\0old");
    expect(await tree(layer.file("x", "2"))).toEqual(["a=1", "b=2", "l -> a"]);
  });

  it("may contradict each other, and the one counts that Go reads", async () => {
    const layer = tar()
      .pax({ size: "1" })
      .file("a", "1", { size: 0 })
      .pax({ path: "first" })
      .pax({ path: "b" })
      .file("x", "2")
      .longName("c")
      .pax({ path: "pax" })
      .file("y", "3")
      .pax({ path: "all", size: "7", uid: "5" }, "g")
      .file("d", "4");
    expect(await tree(layer)).toEqual(["a=1", "b=2", "c=3", "d=4"]);
    expect(await collectNotes(layer.build())).toEqual([
      "left out: names and sizes that a header gives to all entries (2, such as path=all)",
    ]);
  });

  it("may have labels, lists of backups and headers of Solaris", async () => {
    const layer = tar()
      .header({ name: "backup", type: "V" })
      .file("d/", "Ya\0\0", { type: "D" })
      .file("x", "13 path=long\n", { type: "X" })
      .file("short", "1");
    expect(await tree(layer)).toEqual(["d/", "long=1"]);
    expect(await collectNotes(layer.build())).toEqual([
      "left out: volume labels (1, such as backup)",
    ]);
  });

  it("may have a prefix in GNU's format, as Go 1.7 wrote it", async () => {
    const gnu = { magic: "ustar  \0", prefix: "usr/share/long" };
    expect(await tree(tar().file("a", "1", gnu))).toEqual([
      "usr/",
      "usr/share/",
      "usr/share/long/",
      "usr/share/long/a=1",
    ]);
  });

  it("may have negative owners, none, and times that are no numbers", async () => {
    const layer = tar()
      .file("nobody", "", { uid: -2 })
      .pax({ uid: "-2", gid: "4294967295", mtime: "noon" })
      .file("pax", "", { mtime: 7 });
    const made = await applyLayers([layer.build()]);
    expect(nodeAt(made, "nobody")?.metadata.uid).toBe(4_294_967_294);
    expect(nodeAt(made, "pax")?.metadata).toMatchObject({
      uid: 4_294_967_294,
      gid: 0,
      mtimeSeconds: 7,
    });
    expect(await collectNotes(layer.build())).toEqual([
      "left out: malformed times (1, such as noon of pax)",
      "left out: owners without a number, which root replaces (1, such as pax)",
    ]);
  });
});

describe("archives that end early", () => {
  const whole = tar().file("a", "12345").build();
  it.each([
    ["padding", whole.subarray(0, 517)],
    ["a part of the padding", whole.subarray(0, 700)],
    ["zero blocks", whole.subarray(0, 1024)],
    ["a part of the zero blocks", whole.subarray(0, 1100)],
    ["the entry of a long name", tar().file("a", "12345").longName("b").build()],
    ["the entry of a PAX header", tar().file("a", "12345").pax({ path: "b" }).build()],
  ])("may lack %s", async (_, layer) => {
    expect(await tree(layer)).toEqual(["a=12345"]);
    const pieces = await applyLayers([{ blob: layer, pieceBytes: 100 }]);
    expect(listTree(pieces)).toEqual(["a=12345"]);
  });
});

describe("whiteouts and files of aufs", () => {
  it("gives hard links the content of aufs' own folder", async () => {
    const sparse = { "GNU.sparse.map": "2,3", "GNU.sparse.size": "6" };
    const layer = tar()
      .directory(".wh..wh.plnk")
      .file(".wh..wh.plnk/1.2", "x", { mode: 0o755 })
      .pax(sparse)
      .file(".wh..wh.plnk/3.4", "abc")
      .file(".wh..wh.aufs")
      .hardlink("bin/a", ".wh..wh.plnk/1.2")
      .hardlink("bin/b", "/.wh..wh.plnk/1.2")
      .hardlink("c", ".wh..wh.plnk/3.4");
    const made = await applyLayers([layer.build()]);
    expect(listTree(made)).toEqual(["bin/", "bin/a=x", "bin/b=x", "c=\0\0abc\0"]);
    expect(nodeAt(made, "bin/a")).toBe(nodeAt(made, "bin/b"));
    expect(nodeAt(made, "bin/a")?.metadata.mode).toBe(0o755);
    expect(await collectNotes(layer.build())).toEqual([
      "left out: internal files of aufs (4, such as .wh..wh.plnk)",
    ]);
    expect(await captureError([layer.build()], { aufsBytes: 5 })).toBe("hardlink_missing_target");
  });

  it("keeps files below a folder with a whiteout's name, and lets a later layer hide it", async () => {
    const lower = tar().directory("x/.wh.old").file("x/.wh.old/f", "1").file("x/.wh.b/.wh.c/g");
    expect(await tree(lower)).toEqual([
      "x/",
      "x/.wh.b/",
      "x/.wh.b/.wh.c/",
      "x/.wh.b/.wh.c/g=",
      "x/.wh.old/",
      "x/.wh.old/f=1",
    ]);
    const upper = tar().file("x/.wh..wh.old").file("x/.wh..wh.b");
    expect(await tree(lower, upper)).toEqual(["x/"]);
  });

  it("leaves out whiteouts that name nothing", async () => {
    const layer = tar().file("a/x", "1").file("a/.wh.").file("a/.wh..").file("a/.wh...");
    expect(await tree(layer)).toEqual(["a/", "a/x=1"]);
    expect(await collectNotes(layer.build())).toEqual([
      "left out: whiteouts that name no entry (3, such as a/.wh.)",
    ]);
  });

  it("keeps a file that GNU tar was given twice, and so links to itself", async () => {
    expect(await tree(tar().file("a", "1").hardlink("a", "./a"))).toEqual(["a=1"]);
    const again = tarHeader({ name: "d/a", type: "1", linkName: "d/a" });
    expect(await tree(tar().file("d/a", "1"), tar().raw(again))).toEqual(["d/", "d/a=1"]);
  });
});
