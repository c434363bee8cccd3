/** The record of the shipped C programs, and the check of their hardening. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { expect } from "vitest";
import * as native from "../../../scripts/lib/native.mjs";

export const manifest = JSON.parse(readFileSync(native.MANIFEST, "utf8")) as {
  toolchain: unknown;
  digests: Record<string, unknown>;
};

export function expectHardened(path: string): void {
  const args = ["--wide", "--segments", "--dynamic", "--string-dump=.GCC.command.line", path];
  const elf = execFileSync("readelf", args, { env: { ...process.env, LC_ALL: "C" } }).toString();
  expect(elf).toContain("Elf file type is DYN");
  expect(elf).not.toMatch(/INTERP|NEEDED|TEXTREL/);
  expect(elf).toMatch(/GNU_STACK.* RW /);
  // A search for canaries in the code would also find those of musl's own functions.
  expect(elf).toContain("-fstack-protector-strong");
}
