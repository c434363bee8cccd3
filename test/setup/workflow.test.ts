/** What can be checked of the GitHub workflow without GitHub. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { ACTIONLINT } from "../../scripts/lib/tools.mjs";

const cwd = join(import.meta.dirname, "../..");
const workflow = readFileSync(join(cwd, ".github/workflows/kvm.yml"), "utf8");

const lint = (input: string) =>
  execa(
    join(ACTIONLINT.dir, "bin/actionlint"),
    ["-shellcheck", join(ACTIONLINT.dir, "bin/shellcheck"), "-"],
    { input, all: true, reject: false },
  );

test("actionlint and shellcheck accept the workflow", async () => {
  expect(await lint(workflow)).toMatchObject({ exitCode: 0, all: "" });
  // actionlint silently skips the scripts if it cannot find shellcheck.
  const unquoted = workflow.replace('"$GITHUB_WORKSPACE"', "$GITHUB_WORKSPACE");
  expect((await lint(unquoted)).all).toContain("SC2086");
});
