/** Tests the link `cubemastercli` for each way in which the program is installed. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { linkOldName, unlinkOldName } from "../../../../src/daemon/host/old-name.ts";

let dir: string;
let main: string;
let bin: string;
let link: string;
beforeEach(() => {
  dir = realpathSync(mkdtempSync(join(tmpdir(), "tc-name-")));
  const folder = join(dir, "lib/node_modules/templatecenter/dist/daemon");
  bin = join(dir, "bin");
  link = join(bin, "cubemastercli");
  main = join(folder, "main.js");
  mkdirSync(folder, { recursive: true });
  mkdirSync(bin);
  writeFileSync(main, "");
  symlinkSync(
    "../lib/node_modules/templatecenter/dist/daemon/main.js",
    join(bin, "templatecenter"),
  );
});
afterEach(() => rmSync(dir, { recursive: true }));

describe("the link", () => {
  test.each(["called by its name", "called by its file, and found in PATH"])(
    "is beside a program that npm has installed: %s",
    async (way) => {
      const called = way.includes("file") ? main : join(bin, "templatecenter");
      const program = { called, path: `/nowhere::${bin}` };
      expect(await linkOldName(program)).toEqual({ link, isNew: true, next: [] });
      // An upgrade replaces the program's own link, and this one leads to it.
      expect(readlinkSync(link)).toBe("templatecenter");
      expect(realpathSync(link)).toBe(main);
      expect(await linkOldName(program)).toEqual({ link, isNew: false, next: [] });
      expect(await unlinkOldName(program)).toBe(link);
      expect(existsSync(link)).toBe(false);
      expect(await unlinkOldName(program)).toBeUndefined();
    },
  );
  test("is in the folder of a program that is on no PATH, with the command that puts it there", async () => {
    const made = await linkOldName({ called: main, path: "/nowhere" });
    const own = join(main, "../cubemastercli");
    expect(made).toEqual({
      link: own,
      isNew: true,
      next: [`ln -s ${own} /usr/local/bin/cubemastercli`],
    });
    expect(readlinkSync(own)).toBe("main.js");
  });
  test("goes also when the program is gone", async () => {
    const program = { called: join(bin, "templatecenter"), path: bin };
    await linkOldName(program);
    unlinkSync(main);
    expect(await unlinkOldName(program)).toBe(link);
  });
});

describe("another file of that name", () => {
  test.each(["file", "link", "broken link"])("is never replaced or removed: a %s", async (kind) => {
    const other = join(dir, "other");
    if (kind !== "broken link") writeFileSync(other, "theirs");
    if (kind === "file") writeFileSync(link, "theirs");
    else symlinkSync(other, link);
    const program = { called: join(bin, "templatecenter"), path: bin };
    await expect(linkOldName(program)).rejects.toMatchObject({
      code: "config_invalid",
      message: `${link} exists and is not a link to this program`,
      meta: { hint: expect.stringContaining("move it away") as string },
    });
    expect(await unlinkOldName(program)).toBeUndefined();
    if (kind === "broken link") expect(readlinkSync(link)).toBe(other);
    else expect(readFileSync(link, "utf8")).toBe("theirs");
  });
  test("is not needed to report a folder that is gone", async () => {
    const program = { called: join(dir, "none/templatecenter"), path: "" };
    await expect(linkOldName(program)).rejects.toThrow("none/cubemastercli cannot be written");
  });
});
