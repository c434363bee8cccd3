/** The runner behind `npm test` and its relatives, in a small project with a manifest of its own. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { afterEach, beforeEach, expect, test } from "vitest";

const MANIFEST = `# A comment.
test/unit.test.ts | quick | 1 | | src/disk
test/mount.test.ts | system | 9 | root | src/disk
test/disk.test.ts | slow 1 | 60 | guests | src/disk
test/disks.test.ts | slow 1 | 60 | | src/disks
test/program.mjs 3 | slow 2 | 70 | | src/net
test/program.mjs 0 | slow 2 | 80 | | src/net
test/program.mjs 0 fresh | release | 90 | | src
`;
/** Has a cheap test in each slice, and a test that takes a second too long to be cheap. */
const WITH_CHEAP = MANIFEST.replace("60", "30").replace("60", "31").replace("80", "5");
const CHEAP = "test/disk.test.ts\ntest/program.mjs 0";
const PROGRAM = `console.log("ran", process.argv[2], "with seed", process.env.TEST_SEED);
process.exit(Number(process.argv[2]));`;

let cwd: string;

function write(path: string, text = ""): void {
  mkdirSync(dirname(join(cwd, path)), { recursive: true });
  writeFileSync(join(cwd, path), text);
}

const read = (path: string) => readFileSync(join(cwd, path), "utf8");
const run = (line: string) =>
  execa(process.execPath, `scripts/${line}`.split(" "), {
    cwd,
    env: { TEST_SEED: undefined },
    reject: false,
  });
const list = async (line: string) => (await run(`test.mjs ${line} --list`)).stdout;
const git = (line: string) =>
  execa("git", ["-c", "user.name=a", "-c", "user.email=a@example.test", ...line.split(" ")], {
    cwd,
    env: { GIT_CONFIG_GLOBAL: "/dev/null" },
  });

async function createRepository(): Promise<void> {
  for (const line of ["init", "add .", "commit -m first"]) await git(line);
}

beforeEach(() => {
  cwd = mkdtempSync(join(tmpdir(), "tc-suites-"));
  cpSync(join(import.meta.dirname, "../../scripts"), join(cwd, "scripts"), { recursive: true });
  // This project has no packages and no guest. setup.test.ts has the setup.
  write("scripts/suites/prepare.mjs", "export const prepare = () => undefined;");
  write("test/manifest.txt", MANIFEST);
  write(".ci/slice", "1\n");
  write("test/program.mjs", PROGRAM);
  for (const name of ["unit", "mount", "disk"]) write(`test/${name}.test.ts`);
  write("test/disks.test.ts", 'import { help } from "./support/help.ts";');
  for (const name of ["disk", "disks", "net"]) write(`src/${name}/code.ts`, name);
});
afterEach(() => rmSync(cwd, { recursive: true }));

test("each test is in one suite, and a release runs all suites", async () => {
  expect(await list("quick")).toBe("test/unit.test.ts");
  expect(await list("system")).toBe("test/mount.test.ts");
  expect(await list("slow 1")).toBe("test/disk.test.ts\ntest/disks.test.ts");
  expect(await list("files unit disks")).toBe("test/unit.test.ts\ntest/disks.test.ts");
  expect((await list("release")).split("\n")).toHaveLength(7);
});

test("the cheap tests come from all slices, and run once together with a slice", async () => {
  write("test/manifest.txt", WITH_CHEAP);
  expect(await list("slow cheap")).toBe(CHEAP);
  expect(await list("slow cheap 1")).toBe(`${CHEAP}\ntest/disks.test.ts`);
});

test("CI runs both suites, the cheap tests and its slice, each test once", async () => {
  write("test/manifest.txt", WITH_CHEAP);
  cpSync(join(import.meta.dirname, "../../.ci/run"), join(cwd, ".ci/run"));
  const scripts = {
    check: "node scripts/check-manifest.mjs",
    demo: "true",
    test: "node scripts/test.mjs quick --list",
    "test:system": "node scripts/test.mjs system --list",
    "test:slow": "node scripts/test.mjs slow --list",
  };
  write("package.json", JSON.stringify({ scripts }));
  const { stdout } = await execa("bash", [".ci/run"], {
    cwd,
    env: { npm_config_update_notifier: "false" },
  });
  expect(stdout.match(/^test\/.*/gm)?.join("\n")).toBe(
    `test/unit.test.ts\ntest/mount.test.ts\n${CHEAP}\ntest/disks.test.ts`,
  );
});

test.each(["slow", "slow 3", "quick mount", "changed", "changed HEAD", "quick --retry 2"])(
  "%s is refused instead of passing without tests",
  async (line) => expect(await run(`test.mjs ${line}`)).toMatchObject({ exitCode: 2, stdout: "" }),
);

test("a failed test is not repeated, fails the run, and keeps its recorded duration", async () => {
  const { exitCode, stdout } = await run("test.mjs slow 2 --record");
  expect(stdout.match(/^ran .*/gm)).toEqual([
    "ran 3 with seed undefined",
    "ran 0 with seed undefined",
  ]);
  expect([exitCode, stdout.split("\n").at(-1)]).toEqual([1, "1 passed, 1 failed"]);
  const recorded = read("test/manifest.txt");
  expect(recorded).not.toBe(MANIFEST);
  expect(recorded.replace(/(mjs 0 \| slow 2 \|) \d+/, "$1 80")).toBe(MANIFEST);
});

test("a test file without a result counts as failed", async () => {
  const { exitCode, stdout } = await run("test.mjs quick");
  expect([exitCode, stdout.split("\n").at(-1)]).toEqual([1, "0 passed, 1 failed"]);
});

test("a release draws a seed, and prints it", async () => {
  const { stdout } = await run("test.mjs release release");
  expect(stdout).toMatch(/ran 0 with seed (\d+)\n[^]*TEST_SEED=\1 /);
});

test("test:changed chooses the slow tests of changed folders and of changed test code", async () => {
  await createRepository();
  expect(await list("changed HEAD")).toBe("");
  write("src/disks/code.ts", "changed");
  await git("commit -am second");
  expect(await list("changed HEAD~")).toBe("test/disks.test.ts");
  write("src/disk/new.ts");
  expect(await list("changed HEAD")).toBe("test/disk.test.ts");
  write("test/support/help.ts");
  expect(await list("changed HEAD")).toBe("test/disk.test.ts\ntest/disks.test.ts");
});

test("test:changed adds the cheap tests for a source file that no slow test lists", async () => {
  write("test/manifest.txt", WITH_CHEAP);
  await createRepository();
  for (const path of ["README.md", "docs/page.png", "test/unit.test.ts"]) write(path, "changed");
  expect(await list("changed HEAD")).toBe("");
  for (const path of ["src/shared.ts", "native/init.c", "bin/start", "package-lock.json"]) {
    write(path);
    expect(await list("changed HEAD"), path).toBe(CHEAP);
    rmSync(join(cwd, path));
  }
  write("src/disks/code.ts", "changed");
  expect(await list("changed HEAD")).toBe("test/disks.test.ts");
  write("src/shared.ts");
  expect(await list("changed HEAD")).toBe(
    "test/disk.test.ts\ntest/disks.test.ts\ntest/program.mjs 0",
  );
});

test("the check counts both suites, the cheap tests and one slice against CI's limit", async () => {
  const check = (seconds: number) => {
    write("test/manifest.txt", WITH_CHEAP.replace("70", String(seconds)));
    return run("check-manifest.mjs");
  };
  const remaining = 48 * 60 - (1 + 9 + 30 + 5);
  expect(await check(remaining)).toMatchObject({ exitCode: 0, stderr: "" });
  expect(await check(remaining + 1)).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining("with slice 2, the tests of CI take 49 minutes"),
  });
});

test("the counter advances by one, and begins again after the last slice", async () => {
  for (const expected of ["2\n", "1\n"]) {
    await run("next-slice.mjs");
    expect(read(".ci/slice")).toBe(expected);
  }
});

test("the check accepts a manifest that was saved on Windows", async () => {
  write("test/manifest.txt", `\uFEFF${MANIFEST.replaceAll("\n", "\r\n")}`);
  expect(await run("check-manifest.mjs")).toMatchObject({ exitCode: 0, stderr: "" });
});

test.each([
  ["test/unit", "# test/unit", "lacks a line such as: test/unit.test.ts"],
  ["test/disks.", "test/disk.", "listed twice"],
  ["src/net", "src/gone", "src/gone does not exist"],
  ["system", "quick", "a test that needs root belongs in"],
  ["guests", "gests", "no need gests"],
  ["slow 1", "slow", "line 4: the suite"],
  ["slow 1", "slow 4", "slice 3 is empty"],
])("the check refuses a manifest in which %s became %s", async (from, to, message) => {
  write("test/manifest.txt", MANIFEST.replace(from, to));
  const { exitCode, stderr } = await run("check-manifest.mjs");
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining(message)]);
});
