/**
 * Runs the commands of the README and of the tutorial, as an ordinary user, in an unbuilt copy of the project.
 * The host has only loopback, so the npm packages and the guest's kernel are provided in advance.
 */
import { realpathSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { listProjectFiles } from "../../scripts/lib/project-files.mjs";
import { findPrograms } from "../../scripts/lib/tools.mjs";
import { ann, hostPid, root, useUserHost } from "../e2e/setup/user-host.ts";
import { CLIENTS_DIR } from "../support/npm-clients.ts";
import { scaled } from "../support/time-scale.ts";
import { ROOT } from "./hosts.ts";
import { runPage } from "./transcripts.ts";

const CLONE = "/home/ann/templatecenter";
/** Stands for `npm install e2b`. */
const LINK_SDK = "ln -s /home/sdk/node_modules";

useUserHost();
const onHost = (path: string) => `/proc/${hostPid}/root${path}`;
const locate = (program: string) => realpathSync(findPrograms(program)[0]!);

async function prepareClone(): Promise<void> {
  await root(`mkdir -p ${CLONE}/node_modules /home/ann/.cache/templatecenter /home/ann/tmp`);
  await execa("xargs", ["-0", "cp", "--parents", "-t", onHost(CLONE)], {
    cwd: ROOT,
    input: listProjectFiles(ROOT).join("\0"),
  });
  await execa("cp", ["-r", CLIENTS_DIR, onHost("/home/sdk")]);
  await execa("cp", ["-r", dirname(dirname(locate("npm"))), onHost("/home/npm")]);
  await execa("cp", [locate("docker"), onHost("/home/clone/bin/docker")]);
  await root(`cd /home; rm clone/bin/templatecenter; ln -s /home/npm/bin/npm-cli.js clone/bin/npm
    cp -r guest ann/.cache/templatecenter; chown -R 1000 ann; chmod -R a+rX sdk npm
    mount --bind clone/node_modules ${CLONE}/node_modules`);
  await ann(`echo 'cd ${CLONE}; export NO_COLOR=1 TMPDIR=~/tmp' > ~/state`);
}

/** Runs commands on a terminal. Their variables and their folder last for later commands. */
async function run(commands: string) {
  const script = `. ~/state; set -ae -o pipefail; stty cols 120\n${commands}
    { export -p; printf 'cd %q\\n' "$PWD"; } > ~/state`;
  await writeFile(onHost("/home/commands"), script);
  return ann("script -qec 'bash /home/commands' /dev/null").then(
    (output) => ({ exitCode: 0, output }),
    (error: unknown) => ({ exitCode: 1, output: (error as { all: string }).all }),
  );
}

async function write(path: string, text: string): Promise<void> {
  await writeFile(onHost("/home/text"), text);
  expect(await run(`install -D -m 644 /home/text ${path}`)).toMatchObject({ exitCode: 0 });
}

/** @returns the output of the page's `sh` blocks, which the page does not show */
async function followPage(path: string): Promise<string[]> {
  await prepareClone();
  const outputs: string[] = [];
  await runPage({ run, write }, path, async (block) => {
    // CI runs `npm test` itself.
    const commands = block.replace("npm test\n", "").replace("npm install e2b", LINK_SDK);
    const { exitCode, output } = await run(commands);
    expect(exitCode, `${block}\n${output}`).toBe(0);
    outputs.push(output.replaceAll("\r", ""));
  });
  expect(await root("cat /proc/[0-9]*/comm || true")).not.toContain("qemu");
  return outputs;
}

const timeout = scaled(900_000);

test("the whole README works for an ordinary user without a registry", { timeout }, async () => {
  expect(await followPage("README.md")).toEqual([
    expect.stringContaining("The demo succeeded."),
    expect.stringMatching(/^accelerator: [^]*^quorum: yes/m),
    expect.stringMatching(/^hello$/m),
    expect.stringMatching(/^hello from sb-/m),
    expect.stringMatching(/^ok +burst +20 [^]*^ok +clean-up [^]*^pause +\d+ ms$/m),
  ]);
});

test("the whole tutorial works for that user", { timeout }, async () => {
  expect(await followPage("docs/start/tutorial.md")).toContainEqual(
    expect.stringMatching(/^quorum: yes/m),
  );
});
