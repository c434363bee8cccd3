/** Completes command lines in real shells, with the built executable and a daemon's responses. */
import { execFile, spawn } from "node:child_process";
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { Command } from "commander";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { complete } from "../../src/daemon/cli/kit/complete.ts";
import type { CliIo } from "../../src/daemon/cli/kit/io.ts";
import { buildExecutable } from "../support/build.ts";
import { openCliShell, type CliShell } from "../support/cli-shell.ts";
import { aTemplate } from "../support/fake-http-service.ts";
import { longTest } from "../support/long.ts";
import { realClock } from "../support/real-clock.ts";

const run = promisify(execFile);
let shell: CliShell;
let dir: string;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  shell = await openCliShell();
  shell.fixture.service.templates.push(aTemplate({ template_id: "tpl-2", display_name: "worker" }));
  dir = await mkdtemp(join(tmpdir(), "tc-shells-"));
  const program = join(dir, "templatecenter");
  const main = await buildExecutable();
  await writeFile(program, `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`);
  await chmod(program, 0o755);
  const path = `${dir}:${process.env["PATH"] ?? ""}`;
  env = { PATH: path, HOME: dir, TERM: "xterm", LANG: "C.UTF-8", TEMPLATECENTER_SERVER: shell.url };
  for (const name of ["bash", "zsh", "fish"]) {
    const { stdout } = await run(program, ["completion", name], { env });
    await writeFile(join(dir, `${name}.script`), stdout);
  }
});
afterAll(async () => {
  await shell.close();
  await rm(dir, { recursive: true, force: true });
});

/** Values that the shell offers for a line. */
const SHELLS: Readonly<Record<string, (line: string) => Promise<string[]>>> = {
  async bash(line) {
    const args = line.split(" ").map((word) => `'${word}'`);
    const script =
      `source ${dir}/bash.script; COMP_WORDS=(${args.join(" ")}); ` +
      `COMP_CWORD=${args.length - 1}; _templatecenter; printf '%s\\n' "\${COMPREPLY[@]}"`;
    const { stdout } = await run("bash", ["--norc", "-c", script], { env });
    return stdout.trim().split("\n");
  },
  async fish(line) {
    const script = `source ${dir}/fish.script; complete -C '${line}'`;
    const { stdout } = await run("fish", ["--no-config", "-c", script], { env });
    return stdout
      .trim()
      .split("\n")
      .map((one) => one.split("\t")[0] ?? "");
  },
  async zsh(line) {
    // Zsh completes only in its line editor: the last words of the line stand in for the menu.
    const functions = `_describe() { print -rl -- "\${(@P)2%%:*}" }; compdef() { : }`;
    const args = line.split(" ").map((word) => `'${word}'`);
    const script =
      `${functions}; source ${dir}/zsh.script; words=(${args.join(" ")}); ` +
      `CURRENT=${args.length}; _templatecenter`;
    const { stdout } = await run("zsh", ["-f", "-c", script], { env });
    return stdout.trim().split("\n");
  },
};

describe.each(Object.keys(SHELLS))("%s completes", (name) => {
  const offered = (line: string) => SHELLS[name]!(line);
  test("commands and flags", async () => {
    expect((await offered("templatecenter tpl re")).sort()).toEqual([
      ...["redo", "rename", "render", "replicas", "request"],
    ]);
    expect(await offered("templatecenter tpl list --la")).toEqual(["--label"]);
  });
  longTest("names and ids that the daemon knows", async () => {
    expect((await offered("templatecenter tpl info ")).sort()).toEqual(["web", "worker"]);
    expect(await offered("templatecenter tpl delete web wo")).toEqual(["worker"]);
    expect(await offered("templatecenter tpl info tpl-2")).toEqual(["tpl-2"]);
    expect(await offered("templatecenter sandbox delete s")).toEqual(["sb-1"]);
    expect(await offered("templatecenter node info n")).toEqual(["node-a"]);
  });
});

test.each([
  ["bash", ["--norc", "--noprofile", "-i"], "bash.script"],
  ["zsh", ["-f", "-i"], "zsh.script"],
])("a Tab in an interactive %s completes the line", async (name, flags, script) => {
  // `script` gives the shell a terminal.
  const command = [name, ...flags].join(" ");
  const child = spawn("script", ["-qfec", command, "/dev/null"], { env, stdio: "pipe" });
  let seen = "";
  child.stdout.on("data", (bytes: Buffer) => (seen += bytes.toString()));
  try {
    const begin = name === "zsh" ? "autoload -U compinit; compinit -u -D; " : "";
    child.stdin.write(`${begin}source ${dir}/${script}; echo rea''dy\n`);
    await expect.poll(() => seen, { timeout: 60_000 }).toMatch(/ready\r?\n/);
    child.stdin.write("echo templatecenter\u0015templatecenter tpl info wor\t");
    await expect.poll(() => seen, { timeout: 60_000 }).toContain("tpl info worker");
  } finally {
    child.kill();
  }
});

test("a new command is covered by itself, and a daemon that is away offers nothing", async () => {
  const program = new Command("templatecenter");
  program.option("--data-dir <dir>", "data directory");
  const group = program.command("fleet").description("about the fleet");
  group.command("paint").argument("<template>").option("--colour <colour>", "its colour");
  program.command("load").argument("<file>").command("elsewhere").description("from elsewhere");
  const io = { env: { HOME: dir }, clock: realClock } as unknown as CliIo;
  expect(await complete(program, ["load", ""], io)).toBe(":files\n");
  expect(await complete(program, ["load", "else"], io)).toBe("elsewhere\tfrom elsewhere\n");
  expect(await complete(program, ["fl"], io)).toBe("fleet\tabout the fleet\n");
  expect(await complete(program, ["fleet", "paint", "--c"], io)).toBe("--colour\tits colour\n");
  expect(await complete(program, ["--data-dir", ""], io)).toBe(":files\n");
  expect(await complete(program, ["--data-dir", dir, "fleet", "paint", ""], io)).toBe("");
});
