import { mkdtemp, open, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { indexTar, memberName } from "../../../../src/formats/tar/tar-index.ts";
import { TarBuilder } from "../../../support/tar-builder.ts";

async function index(bytes: Buffer) {
  const dir = await mkdtemp(join(tmpdir(), "tar-index-"));
  await writeFile(join(dir, "image.tar"), bytes);
  const handle = await open(join(dir, "image.tar"));
  try {
    return Object.fromEntries(await indexTar(handle, bytes.length));
  } finally {
    await handle.close();
    await rm(dir, { recursive: true });
  }
}

const tar = () => new TarBuilder();
const utf8 = (name: string) => Buffer.from(name).toString("latin1");

describe("the index of an image archive", () => {
  it("keeps the names of members inside their archive", () => {
    expect(memberName("./a//b/../c")).toBe("a/c");
    expect(memberName("a/../../b")).toBeUndefined();
    expect(memberName("/abs")).toBe("abs");
  });

  it("locates files and resolves links, also without the blocks at the end", async () => {
    const archive = tar()
      .directory("a")
      .file("a/f", "abc")
      .symlink("a/s", "f")
      .hardlink("h", "a/f");
    expect(await index(archive.symlink("out", "../x").build({ end: false }))).toEqual({
      "a/f": { kind: "file", offset: 1_024, sizeBytes: 3 },
      "a/s": expect.objectContaining({ kind: "link", target: "a/f" }),
      h: expect.objectContaining({ kind: "link", target: "a/f" }),
    });
  });

  it("reads UTF-8 names from headers, prefixes, long names and PAX records", async () => {
    const archive = tar().file(utf8("ä"), "", { prefix: utf8("ö") });
    archive.longName(utf8("ü")).file("x");
    archive.pax({ path: utf8("é"), linkpath: utf8("ü") }).symlink("y", "z");
    const members = await index(archive.build());
    expect(Object.keys(members)).toEqual(["ö/ä", "ü", "é"]);
    expect(members["é"]?.target).toBe("ü");
  });

  it("takes the size from a PAX record", async () => {
    const archive = tar().pax({ size: "3" }).file("f", "abc", { size: 0 }).file("g");
    expect(await index(archive.build())).toMatchObject({
      f: { sizeBytes: 3 },
      g: { sizeBytes: 0 },
    });
  });

  it.each([
    ["it is empty", tar()],
    ["a header's checksum is wrong", tar().file("f", "", { after: [{ at: 0, bytes: "g" }] })],
    ["a number is malformed", tar().file("f", "", { raw: [{ at: 124, bytes: "9" }] })],
    ["a number is out of range", tar().header({ name: "f", size: -512 })],
    ["a member exceeds the file's size", tar().header({ name: "f", size: 10_000 })],
    ["a PAX record is malformed", tar().paxText("99 path=a\n").file("f")],
    ["a PAX size is malformed", tar().pax({ size: "-1" }).file("f")],
  ])("reports that %s", async (detail, archive) => {
    await expect(index(archive.build())).rejects.toMatchObject({
      code: "image_refused",
      message: `the image archive is not a valid tar file: ${detail}`,
      meta: { reason: "invalid_archive" },
    });
  });
});
