import { stat } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { runCli } from "../support/daemon.ts";
import {
  dir,
  files,
  image,
  main,
  manifest,
  plain,
  useBuiltImage,
  verify,
} from "./setup/built-image.ts";

useBuiltImage();

describe("image build", () => {
  it("produces the same bytes and digest for the same image", async () => {
    const again = await files.build("again.ext4");
    expect(again.digest).toBe(plain.digest);
    expect(await files.digestOf("again.ext4")).toBe(again.digest);
    expect(await files.digestOf("plain.ext4")).toBe(plain.digest);
    expect((await stat(join(dir, "plain.ext4"))).size).toBe(plain.size_bytes);
  });

  it.for([
    {
      what: "an image that is not there",
      args: ["oci:/nowhere:demo", "-o", "OUT"],
      code: 3,
      says: "nowhere",
    },
    {
      what: "a reference that is none",
      args: ["http://UPPER//", "-o", "OUT"],
      code: 2,
      says: "reference",
    },
    { what: "a missing output", args: ["IMAGE"], code: 2, says: "output" },
    {
      what: "free space that is no size",
      args: ["IMAGE", "-o", "OUT", "--free-space", "much"],
      code: 2,
      says: "much",
    },
  ])("refuses $what and leaves no file", async ({ args, code, says }) => {
    const out = join(dir, "refused.ext4");
    const given = args.map((arg) => (arg === "OUT" ? out : arg === "IMAGE" ? image : arg));
    const ended = await runCli(main, ["image", "build", ...given]);
    expect(ended.stderr).toContain(says);
    expect(ended.code).toBe(code);
    await expect(stat(out)).rejects.toThrow("ENOENT");
  });

  it.for([
    { what: "a folder", out: () => dir, says: "is a folder: name a file in it" },
    {
      what: "a missing folder",
      out: () => join(dir, "no/a"),
      says: "no/a cannot be written: no such file or directory",
    },
    { what: "a file as folder", out: () => join(dir, "plain.ext4/a"), says: "cannot be written" },
    { what: "a device", out: () => "/dev/null", says: "/dev/null is not a regular file" },
  ])("refuses $what as output, before it reads the image", async ({ out, says }) => {
    for (const option of ["-o", "--manifest"]) {
      if (option === "--manifest" && out() === "/dev/null") continue;
      const more = option === "-o" ? ["--force"] : ["-o", join(dir, "unused.ext4")];
      const ended = await runCli(main, ["image", "build", "oci:/nowhere", option, out(), ...more]);
      expect(ended.stderr).toContain(says);
      expect(ended.stderr.trim().split("\n")).toHaveLength(1);
      expect(ended.code).toBe(2);
    }
  });
});

describe("image verify", () => {
  it("prints the build's digest, and that the manifest matches", async () => {
    const { digest } = plain;
    const { code, stdout } = await verify("--json");
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toMatchObject({ digest, matches_manifest: "not checked" });
    const compared = await verify("--manifest", manifest(), "--json");
    expect(compared.code).toBe(0);
    expect(JSON.parse(compared.stdout)).toMatchObject({ digest, matches_manifest: "yes" });
  });

  it("fails for an invalid or missing manifest", async () => {
    const missing = await verify("--manifest", join(dir, "no"));
    expect(missing.code).toBe(3);
    const wrong = await verify("--manifest", main);
    expect(wrong.code).not.toBe(0);
    expect(wrong.stderr).toContain("manifest");
  });
});
