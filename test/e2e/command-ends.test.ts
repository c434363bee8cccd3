/** Every client gets the output that follows a command's exit, and ends all of a command. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Client } from "../../src/client/library/index.ts";
import { countSleeps } from "../support/command-trees.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { getTokens, runInSandbox } from "../support/e2b-node.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const user = new DockerUser();
const { docker, own } = user;
let daemon: TestDaemon;

/** The verdict is not in the script's text, which a build's log repeats. */
const TEE = "exec > >(sleep 0.2; busybox tee /log) 2>&1; echo PASS''ED";
/** Prints a line when its program has left the command's process group. */
const ESCAPE = "busybox setsid sh -c 'echo ready; exec sleep 777' & wait";

const awaitSleeps = (id: string, count: number) =>
  waitFor(`${count} programs`, async () => (await countSleeps(daemon, id, 777)) === count);

beforeAll(async () => {
  ({ daemon } = await startWebDaemon([], { usesSocket: true }));
  await user.open(daemon);
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id: "one" });
});
afterAll(async () => {
  await user.close();
  await daemon.remove();
});

test("the command line gets the output of tee, also beside a host folder and in the log", async () => {
  expect((await daemon.cli(["exec", "one", "sh", "-c", TEE])).stdout).toBe("PASSED\n");
  const run = "run --cpus 1 -m 128m";
  expect(await own(`${run} --name logged ${BOX} sh -c`, TEE)).toBe("PASSED\n");
  expect(await own("logs logged")).toBe("PASSED\n");
  const mounted = `${run} --rm -v ${user.dir}:/host ${BOX} sh -c`;
  expect(await own(mounted, `sleep 600 & ${TEE}`)).toBe("PASSED\n");
});

test("docker gets the output of tee from exec, a health check and a build step", async () => {
  await docker("run -d --name box --health-interval 2s --health-cmd", TEE, BOX);
  expect(await docker("exec box sh -c", TEE)).toBe("PASSED");
  await waitFor("the check's output", async () => (await docker("inspect box")).includes("PASSED"));
  await docker("rm -f box");
  mkdirSync(join(user.dir, "context"));
  writeFileSync(join(user.dir, "context/Dockerfile"), `FROM ${BOX}\nRUN ${TEE}\n`);
  expect(await docker("build context")).toContain("PASSED");
});

test("a health check's timeout ends all of the check", async () => {
  const check = `[ -e /checked ] && exit; : >/checked; ${ESCAPE}`;
  await docker(
    "run -d --name slow --health-interval 1s --health-timeout 2s --health-cmd",
    check,
    BOX,
  );
  await waitFor("a later check", async () => (await docker("inspect slow")).includes('"healthy"'));
  expect(await docker("top slow")).not.toContain("sleep 777");
  await docker("rm -f slow");
});

test("the library gets the output of tee, and its abort ends all of a command", async () => {
  const sandbox = await new Client({ dataDir: daemon.dataDir }).getSandbox("one");
  expect((await sandbox.exec(TEE)).stdout).toBe("PASSED\n");
  const stop = new AbortController();
  const running = sandbox.exec(ESCAPE, { signal: stop.signal });
  await awaitSleeps("one", 1);
  stop.abort();
  await expect(running).rejects.toThrow();
  await awaitSleeps("one", 0);
});

test("E2B's SDK gets the output of tee, and its kill and timeout end all of a command", async () => {
  const program = `
    const { commands } = sandbox;
    const script = ${JSON.stringify(ESCAPE)};
    let onStdout;
    const ready = new Promise((resolve) => (onStdout = resolve));
    const handle = await commands.run(script, { background: true, timeoutMs: 0, onStdout });
    await ready;
    await handle.kill();
    const late = await commands.run(script, { timeoutMs: 1000 }).catch((error) => error.name);
    return [late, (await commands.run(${JSON.stringify(TEE)})).stdout];`;
  const result = await runInSandbox(daemon.url, await getTokens(daemon, "one"), program);
  expect(result).toEqual(["TimeoutError", "PASSED\n"]);
  await awaitSleeps("one", 0);
});

test("MCP gets the output of tee, and its timeout and stop end all of a command", async () => {
  const { call, run, sh } = await connectMcp(daemon, "--image", "web");
  const box = await call("create_sandbox");
  const id = String(box["sandbox_id"]);
  expect(await sh(box, TEE)).toBe("PASSED\n");
  expect(await run(box, ESCAPE, { timeout_s: 1 })).toMatchObject({ timed_out: true });
  await awaitSleeps(id, 0);
  const { process_id } = await call("run_command", { ...box, command: ESCAPE, background: true });
  await awaitSleeps(id, 1);
  await call("stop_command", { ...box, process_id });
  await awaitSleeps(id, 0);
});
