/** Completes command lines in real shells, with the built executable and a daemon's responses. */
import { spawn } from "node:child_process";
import { Command } from "commander";
import { describe, expect, test } from "vitest";
import { complete } from "../../src/cli/kit/complete.ts";
import type { CliIo } from "../../src/client/api/io.ts";
import { realClock } from "../support/real-clock.ts";
import { useShells } from "./completion-shells.ts";

const { dir, env, shells } = useShells();

describe.each(Object.keys(shells))("%s completes", (name) => {
  const offered = (line: string) => shells[name]!(line);
  test("commands and flags", async () => {
    expect((await offered("templatecenter tpl re")).sort()).toEqual([
      ...["redo", "rename", "render", "replicas", "request"],
    ]);
    expect(await offered("templatecenter tpl list --la")).toEqual(["--label"]);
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
    await expect.poll(() => seen).toMatch(/ready\r?\n/);
    child.stdin.write("echo templatecenter\u0015templatecenter tpl info wor\t");
    await expect.poll(() => seen).toContain("tpl info worker");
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
  expect(await complete(program, ["load", ""], io)).toEqual([":files\n"]);
  expect(await complete(program, ["load", "else"], io)).toEqual(["elsewhere\tfrom elsewhere\n"]);
  expect(await complete(program, ["fl"], io)).toEqual(["fleet\tabout the fleet\n"]);
  expect(await complete(program, ["fleet", "paint", "--c"], io)).toEqual([
    "--colour\tits colour\n",
  ]);
  expect(await complete(program, ["--data-dir", ""], io)).toEqual([":files\n"]);
  expect(await complete(program, ["--data-dir", dir, "fleet", "paint", ""], io)).toEqual([]);
});
