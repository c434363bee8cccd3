/** What can be checked of the GitHub workflow without GitHub. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";
import { ACTIONLINT } from "../../scripts/lib/tools.mjs";
import { readManifest } from "../../scripts/suites/manifest.mjs";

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

test("the workflow's matrix runs each test of both suites and of all slices once", async () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-workflow-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const { jobs } = parse(workflow) as { jobs: { plan: { steps: { id?: string; run: string }[] } } };
  const env = { GITHUB_OUTPUT: join(dir, "output") };
  await execa("bash", ["-ec", jobs.plan.steps.find(({ id }) => id === "matrix")!.run], {
    cwd,
    env,
  });
  const [, json = ""] = /^commands=(.*)\n$/.exec(readFileSync(env.GITHUB_OUTPUT, "utf8")) ?? [];
  const { scripts } = JSON.parse(readFileSync(join(cwd, "package.json"), "utf8")) as {
    scripts: Record<string, string>;
  };
  const chosen: string[] = [];
  for (const command of JSON.parse(json) as string[]) {
    const [name = "", args = ""] = command.split(" -- ");
    expect(Object.keys(scripts)).toContain(name);
    if (!name.startsWith("test")) continue;
    const { stdout } = await execa("sh", ["-c", `${scripts[name]} ${args} --list`], { cwd });
    chosen.push(...stdout.split("\n"));
  }
  const expected = readManifest().filter(({ suite }) => suite !== "release");
  expect(chosen.sort()).toEqual(expected.map(({ name }) => name).sort());
});
