/** Runs the tests of agent, launcher and spawner with the address and behaviour sanitizers. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe } from "vitest";
import { BINARIES, compileSanitized } from "../../../scripts/lib/native.mjs";
import { underTest } from "../../support/native.ts";

beforeAll(() => {
  const dir = mkdtempSync(join(tmpdir(), "tc-sanitizers-"));
  for (const name of ["agent", "launcher", "spawner"] as const) {
    underTest[name] = join(dir, name);
    compileSanitized(BINARIES[name], underTest[name]);
  }
  return () => rmSync(dir, { recursive: true });
});

describe("the agent with sanitizers", async () => {
  await import("./agent.test.ts");
  await import("./agent-attachments.test.ts");
});

describe("the launcher with sanitizers", async () => {
  await import("./confinement.test.ts");
});

describe("the spawner with sanitizers", async () => {
  await import("./spawner.test.ts");
});
