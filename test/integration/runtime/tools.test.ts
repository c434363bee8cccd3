/** Files that the runtime writes itself, read by the programs that define their formats. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { FILE_TYPE, makeCpio } from "../../../src/runtime/guest/cpio.ts";
import { agentProgram } from "../../../src/runtime/guest/guest-agent.ts";
import { isStatic } from "../../../src/runtime/guest/guest-assets.ts";

const work = mkdtempSync(join(tmpdir(), "tc-tools-"));
afterAll(() => rmSync(work, { recursive: true }));
const run = (program: string, args: string[], input?: Uint8Array) =>
  execFileSync(program, args, { cwd: work, input, stdio: ["pipe", "pipe", "pipe"] }).toString();

describe("our archive, read by cpio", () => {
  const entries = [
    { path: "bin", mode: FILE_TYPE.folder | 0o755 },
    { path: "bin/odd", mode: FILE_TYPE.file | 0o755, content: Buffer.from("12345") },
    { path: "bin/empty", mode: FILE_TYPE.file | 0o600 },
    { path: "link", mode: FILE_TYPE.symlink | 0o777, content: Buffer.from("bin/odd") },
    { path: "console", mode: FILE_TYPE.character | 0o600, device: { major: 5, minor: 1 } },
  ];

  test("lists and extracts the original entries", () => {
    const lines = run("cpio", ["-itv", "--quiet"], makeCpio(entries)).trim().split("\n");
    const seen = lines.map((line) => line.replace(/\s+/g, " "));
    expect(seen).toEqual([
      "drwxr-xr-x 1 root root 0 Jan 1 1970 bin",
      "-rwxr-xr-x 1 root root 5 Jan 1 1970 bin/odd",
      "-rw------- 1 root root 0 Jan 1 1970 bin/empty",
      "lrwxrwxrwx 1 root root 7 Jan 1 1970 link -> bin/odd",
      "crw------- 1 root root 5, 1 Jan 1 1970 console",
    ]);
    mkdirSync(join(work, "out"));
    run("cpio", ["-id", "--quiet", "-D", "out"], makeCpio(entries));
    expect(readFileSync(join(work, "out/link"), "utf8")).toBe("12345");
    expect(statSync(join(work, "out/console")).rdev).toBe(0x501);
  });

  test("is equal for equal entries, and can be joined to another one", () => {
    expect(makeCpio(entries).equals(makeCpio(entries))).toBe(true);
    expect(makeCpio(entries).length % 4).toBe(0);
  });
});

describe("the guest's agent", () => {
  test("is a static executable that exits with an error if its port is missing", () => {
    const path = join(work, "agent");
    writeFileSync(path, agentProgram(), { mode: 0o755 });
    expect(isStatic(agentProgram())).toBe(true);
    expect(isStatic(readFileSync(process.execPath))).toBe(false);
    expect(isStatic(Buffer.from("#!/bin/sh\n"))).toBe(false);
    expect(() => run(path, ["/does/not/exist"])).toThrow(/status 1|Command failed/);
  });
});
