/** The help, errors about flags, notices of waits, and `daemon stop`, with a real daemon. */
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type TestDaemon, processesBelow, waitFor } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;
beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(() => daemon.remove());

test("the help has every command in a short group", async () => {
  const { stdout } = await daemon.cli(["--help"]);
  expect(stdout).not.toMatch(/^(Other commands|Commands):/m);
  const groups = stdout.slice(stdout.indexOf("Run sandboxes:")).split("\n\n");
  expect(groups).toHaveLength(10);
  for (const group of groups) expect(group.match(/^ {2}\w/gm)?.length).toBeLessThan(12);
});

test.each([
  ["sandbox run web --on-timeout never", "--on-timeout"],
  ["sandbox run web --name=not/a/name", "--name"],
  ["run -d --restart sometimes web", "--restart"],
  ["run -d -v data:/proc web", "-v"],
  ["tpl create-from-image --image x --writable-layer-size 1g --node nowhere", "--node"],
])("the error of `%s` names %s, once", async (line, flag) => {
  expect((await daemon.cli(line.split(" "))).stderr).toMatch(
    new RegExp(`^error: ${flag}\\b.*\\n$`),
  );
});

test.each(["delete", "stop"])("--on-timeout %s deletes the sandbox", async (action) => {
  expect(
    await daemon.cli(["sandbox", "run", "web", "--timeout", "1s", "--on-timeout", action]),
  ).toMatchObject({ code: 0 });
  await waitFor("the deletion", async () => (await daemon.items("/v1/sandboxes")).length === 0);
});

test("a command on a terminal says what it waits for", async () => {
  daemon.signal("SIGSTOP");
  onTestFinished(() => daemon.signal("SIGCONT"));
  const env = {
    NODE: process.execPath,
    MAIN: join(import.meta.dirname, "../../dist/daemon/main.js"),
    TEMPLATECENTER_DATA_DIR: daemon.dataDir,
  };
  const running = execa(
    "script",
    ["-qec", '"$NODE" "$MAIN" sandbox run web --name other', "/dev/null"],
    { env },
  );
  let output = "";
  running.stdout.on("data", (bytes: Buffer) => (output += String(bytes)));
  await waitFor("the notice", async () => output.includes("\n"));
  daemon.signal("SIGCONT");
  await running;
  await daemon.cli(["rm", "-f", "other"]);
  expect(output).toContain("waiting for the sandbox to start");
});

test("daemon stop --pause leaves no process, and the next daemon continues the sandboxes", async () => {
  await daemon.cli(["sandbox", "run", "web", "--name", "kept"]);
  onTestFinished(async () => {
    await daemon.cli(["rm", "-f", "kept"]);
  });
  expect((await daemon.cli(["daemon", "status"])).stdout).toMatch(
    /^status: running\n[^]*running_sandboxes: 1/,
  );
  expect(await daemon.cli(["daemon", "stop", "--pause"])).toMatchObject({
    code: 0,
    stdout: "the daemon has stopped\n",
  });
  expect(await daemon.exited).toBe(0);
  expect(await daemon.cli(["daemon", "status"])).toMatchObject({ code: 3 });
  expect((await daemon.cli(["daemon", "stop"])).stdout).toContain("no daemon runs");
  await waitFor(
    "the processes to end",
    async () => (await processesBelow(daemon.dataDir)).length === 0,
  );
  await daemon.start();
  await waitFor("the sandbox", async () => (await daemon.cli(["exec", "kept", "ls"])).code === 0);
});
