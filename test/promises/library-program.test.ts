/** A user's program for the latest release's library compiles and runs with the present package. */
import { copyFile, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { expect, it, onTestFinished } from "vitest";
import { buildLibrary } from "../../scripts/lib/library.mjs";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { LATEST_RELEASE, fixturePath } from "../support/released.ts";

const ROOT = join(import.meta.dirname, "../..");
const compilerOptions = {
  strict: true,
  exactOptionalPropertyTypes: true,
  noUncheckedIndexedAccess: true,
  module: "nodenext",
  target: "es2022",
  lib: ["es2022"],
  types: ["node"],
  typeRoots: [join(ROOT, "node_modules/@types")],
};

it("the program for the latest release compiles and runs", async () => {
  const project = await mkdtemp(join(tmpdir(), "tc-program-"));
  onTestFinished(() => rm(project, { recursive: true, force: true }));
  const installed = join(project, "node_modules/templatecenter");
  await mkdir(installed, { recursive: true });
  await copyFile(join(ROOT, "package.json"), join(installed, "package.json"));
  await buildLibrary(join(installed, "dist"));
  await copyFile(fixturePath(LATEST_RELEASE, "program.mts"), join(project, "program.mts"));
  await writeFile(join(project, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  await execa("tsc", ["-p", project], { preferLocal: true });

  const { daemon } = await startWebDaemon();
  onTestFinished(() => daemon.remove());
  const ran = await execa(process.execPath, ["program.mjs", daemon.url], { cwd: project });
  expect(ran).toMatchObject({ stdout: "the program has ended", stderr: "" });
});
