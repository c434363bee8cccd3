/** Real shells with the completion scripts of the built executable, and a server for them. */
import { execFile } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { chmod, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { openCliShell, type CliShell } from "../support/cli-shell.ts";
import { aTemplate } from "../support/fake-http-service.ts";

const run = promisify(execFile);

/** Prepares the shells before the tests of a file, and removes their files afterwards. */
export function useShells() {
  const dir = mkdtempSync(join(tmpdir(), "tc-shells-"));
  const path = `${dir}:${process.env["PATH"] ?? ""}`;
  const env: NodeJS.ProcessEnv = { PATH: path, HOME: dir, TERM: "xterm", LANG: "C.UTF-8" };
  let shell: CliShell;

  beforeAll(async () => {
    shell = await openCliShell();
    shell.fixture.service.templates.push(
      aTemplate({ template_id: "tpl-2", display_name: "worker" }),
    );
    const program = join(dir, "templatecenter");
    const main = await buildExecutable();
    await writeFile(program, `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`);
    await chmod(program, 0o755);
    env["TEMPLATECENTER_SERVER"] = shell.url;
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
  const shells: Readonly<Record<string, (line: string) => Promise<string[]>>> = {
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

  return { dir, env, shells };
}
