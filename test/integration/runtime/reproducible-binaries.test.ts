/** Compiles the shipped C programs again, and compares the results. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { afterAll, describe, expect, test } from "vitest";
import * as native from "../../../scripts/lib/native.mjs";
import { expectHardened, manifest } from "./binaries.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-compiled-"));
afterAll(() => rmSync(dir, { recursive: true }));

describe.each(Object.entries(native.SHIPPED))("%s", (name, binary) => {
  test("compiles here, and to the same bytes with the recorded toolchain", () => {
    const path = join(dir, name);
    native.compile(binary, path);
    expectHardened(path);
    if (isDeepStrictEqual(native.describeToolchain(), manifest.toolchain)) {
      expect(native.computeDigests({ ...binary, path })).toEqual(manifest.digests[name]);
    }
  });
});
