/** Programs that were written against the declarations of the latest release keep compiling. */
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { buildLibrary } from "../../scripts/lib/library.mjs";
import { LATEST_RELEASE, fixturePath } from "../support/released.ts";
import { findTypeLosses } from "./type-change.ts";

const INDEX = "library/index.d.mts";
const dir = await mkdtemp(join(tmpdir(), "tc-types-"));

beforeAll(() => buildLibrary(dir));
afterAll(() => rm(dir, { recursive: true, force: true }));

it("the library has every name, method and field of the latest release, with its type", () => {
  const then = fixturePath(LATEST_RELEASE, `types/${INDEX}`);
  expect(findTypeLosses(then, join(dir, "client", INDEX))).toEqual([]);
});

it("the comparison notices each kind of loss, and allows a new error code", async () => {
  const [then, now] = [fixturePath(LATEST_RELEASE, "types"), join(dir, "changed")];
  await cp(then, now, { recursive: true });
  for (const [file, text, replacement] of [
    ["library/index", "BodyOf, ", ""],
    ["library/client", "listSecrets", "secrets"],
    ["library/client", "getSecret(name: string", "getSecret(name: number"],
    ["library/client", "listNetworks(", "listNetworks(project: string"],
    ["library/types", "exitCode: number", "exitCode: number | null"],
    ["library/types", "dataDir?:", "folder:"],
    ["api/schema", '"sandbox_not_found"', '"sandbox_not_found" | "new_code"'],
  ] as const) {
    const path = join(now, `${file}.d.mts`);
    await writeFile(path, (await readFile(path, "utf8")).replace(text, replacement));
  }
  const losses = findTypeLosses(join(then, INDEX), join(now, INDEX));
  expect(losses).toEqual(
    expect.arrayContaining([
      "BodyOf is gone",
      "Client().listSecrets is gone",
      "Client().getSecret(name) no longer allows string",
      "Client().listNetworks() needs more arguments now",
      "Sandbox.exec().exitCode may be null now",
      "Client(options).dataDir is gone",
      "Client(options).folder is required now",
    ]),
  );
  expect(losses.join()).not.toContain("new_code");
});
