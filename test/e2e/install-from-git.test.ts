/** The package works when npm installs it from a git repository, which builds it each time. */
import { lstatSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { installNode } from "../support/node-releases.ts";
import { scaled } from "../support/time-scale.ts";
import {
  commit,
  dir,
  env,
  mainJob,
  QUIET,
  repository,
  run,
  useRepository,
} from "./setup/package-repository.ts";

const ALLOW_GIT = "--allow-git=all";

useRepository();

test("a git repository is built by its installation, and works", async () => {
  const folder = join(dir, "empty");
  mkdirSync(folder);
  await run("npm", ["install", ...QUIET, ALLOW_GIT, `git+file://${repository}`], folder);
  await mainJob(join(folder, "node_modules/templatecenter"));
});

test(
  "a git repository is installed globally, and then replaced by npm 12",
  async () => {
    const prefix = join(dir, "global-from-git");
    const folder = join(prefix, "lib/node_modules/templatecenter");
    for (const round of ["first", "second"]) {
      const PATH = round === "first" ? env["PATH"] : await installNode(dir, "26.15.1", "12.2.3");
      const url = `git+file://${repository}`;
      await run(
        "npm",
        ["install", "--global", "--prefix", prefix, ...QUIET, ALLOW_GIT, url],
        dir,
        PATH,
      );
      // A link would lead to npm's temporary clone.
      expect(lstatSync(folder).isDirectory(), round).toBe(true);
      const { stdout } = await run(join(prefix, "bin/templatecenter"), ["--version"]);
      expect(stdout, round).toMatch(/^\d+\.\d+\.\d+\n$/);
      // A new commit, so that npm has something to replace the installation with.
      commit("--allow-empty", "--message", "Next version");
    }
    await mainJob(folder);
  },
  scaled(900_000),
);
