/** The order in which the entries of a copy reach a guest's tar. */
import { expect, test } from "vitest";
import { CopyLayout, type ArchiveEntry } from "../../../../src/domain/index.ts";

/** @param written `folder/`, `file`, `symlink -> target` or `hardlink = target` */
function layOut(written: readonly string[], targets = (name: string) => [name]) {
  const layout = new CopyLayout();
  for (const [index, text] of written.entries()) {
    const [name = "", arrow, linkName = ""] = text.split(" ");
    const plain = name.endsWith("/") ? "directory" : "file";
    const kind = arrow === undefined ? plain : arrow === "=" ? "hardlink" : "symlink";
    const entry: ArchiveEntry = { name, kind, linkName, mode: 0, uid: 0, gid: 0, mtimeSeconds: 0 };
    layout.add(entry, index, targets(name.replace(/\/$/, "")));
  }
  for (const [name, placement] of layout.placements) layout.schedule(name, placement);
  return { passes: layout.passes.map((pass) => Object.fromEntries(pass)), links: layout.hardLinks };
}

test("the last entry of a name wins, also over the content of a folder", () => {
  expect(layOut(["a/", "a/b", "a", "c", "c/", "c/d"]).passes).toEqual([
    { 2: "a", 4: "c", 5: "c/d" },
  ]);
});

test("what lies behind a link of the archive is unpacked after the link", () => {
  expect(layOut(["lib -> /usr/lib", "lib/a"]).passes).toEqual([{ 0: "lib" }, { 1: "lib/a" }]);
});

test("a hard link whose file is left out gets the data", () => {
  const { passes, links } = layOut(["a", "b = a", "c = ./a"], (name) =>
    name === "a" ? [] : [name],
  );
  expect([passes, links]).toEqual([[{ 0: "b" }], [{ name: "c", to: "b" }]]);
  expect(() => layOut(["b = a"])).toThrow("b is a hard link to a, which is not in the archive");
});

test("a file with two targets is read twice", () => {
  expect(layOut(["a"], () => ["x", "y"]).passes).toEqual([{ 0: "x" }, { 0: "y" }]);
});
