/** The compiled C programs in the repository belong to their sources, and are hardened. */
import { appendFileSync, cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import * as native from "../../../scripts/lib/native.mjs";
import { expectHardened, manifest } from "./binaries.ts";

const { BINARIES, computeDigests } = native;
const dir = mkdtempSync(join(tmpdir(), "tc-binaries-"));
afterAll(() => rmSync(dir, { recursive: true }));

describe.each(Object.entries(native.SHIPPED))("%s", (name, binary) => {
  test("was compiled from the present sources and flags", () => {
    expect(computeDigests(binary), "run: node scripts/native.mjs").toEqual(manifest.digests[name]);
  });

  test("is position-independent, needs no library, and protects its stack", () => {
    expectHardened(binary.path);
  });
});

test("the digests notice a changed source, header, flag or binary without a compiler", () => {
  const { launcher, agent } = BINARIES;
  const sources = join(dir, "native");
  cpSync(native.SOURCES, sources, { recursive: true });
  const shipped = computeDigests(launcher);
  expect(computeDigests(launcher, sources)).toEqual(shipped);
  for (const file of ["launcher/main.c", "launcher/new.c", "open-shim/open-shim.h"]) {
    const before = computeDigests(launcher, sources);
    appendFileSync(join(sources, "host", file), "int changed;\n");
    expect(computeDigests(launcher, sources), file).not.toEqual(before);
  }
  expect(computeDigests({ ...launcher, flags: ["-O0"] })).not.toEqual(shipped);
  expect(computeDigests({ ...launcher, path: agent.path })).not.toEqual(shipped);
});

test("the shipped folder has only these binaries, and musl's notice", () => {
  const names = Object.values(native.SHIPPED).map(({ path }) => basename(path));
  expect(readdirSync(dirname(native.AGENT)).sort()).toEqual([...names, "musl-licence.txt"].sort());
});
