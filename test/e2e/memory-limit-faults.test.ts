/** The daemon stays below its memory limit also when a pause is not enough, or not possible. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildExecutable } from "../support/build.ts";
import { runCli, waitFor } from "../support/daemon.ts";
import { cli } from "../support/web-cluster.ts";
import {
  LARGE,
  daemon,
  fill,
  runLarge,
  sh,
  untilStatus,
  useLimitedNode,
} from "./setup/limited-node.ts";

useLimitedNode();

it("several guests that grow at once all finish", async () => {
  const names = ["first", "second", "third"];
  for (const name of names) await runLarge(name);
  const finish = async (name: string) => {
    const size = await sh(name, `${fill(250)}; busybox stat -c %s /dev/shm/big`);
    await cli(daemon, `rm -f ${name}`);
    return Number(size) / 2 ** 20;
  };
  expect(await Promise.all(names.map(finish))).toEqual([250, 250, 250]);
  await daemon.says("a sandbox that has waited for memory continues");
});

it("a sandbox that cannot be paused is stopped with its disk, and says why", async () => {
  await cli(daemon, "project create small --max-disk 96m");
  await cli(daemon, "tpl share web");
  const token = (await cli(daemon, "token create --role use --project small")).trim();
  const asProject = ["--server", daemon.url, "--token", token];
  const run = `sandbox run web --name hungry ${LARGE}`.split(" ");
  const started = await runCli(await buildExecutable(), [...asProject, ...run]);
  await cli(daemon, "token reset");
  expect(started.code, started.stderr).toBe(0);
  await sh("small/hungry", "echo kept >/note; busybox sync");
  const filling = await daemon.cli(["exec", "small/hungry", "sh", "-c", fill(500)]);
  expect(filling.stderr).toContain("nearly reached its memory limit");
  const { end } = await untilStatus("small%2Fhungry", "STOPPED");
  const detail = expect.stringMatching(/memory limit.*its pause failed: .*small/) as unknown;
  expect(end).toMatchObject({ reason: "out_of_memory", detail });
  await cli(daemon, "sandbox start small/hungry");
  expect(await sh("small/hungry", "cat /note")).toBe("kept\n");
});

it("a build whose guest grows fails with the reason", async () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-hungry-build-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const step = `busybox mount -o remount,size=560m /dev/shm && ${fill(500)}`;
  const { reference } = await assembleDemoImage(join(dir, "image"));
  writeFileSync(join(dir, "Dockerfile"), `FROM ${reference}\nUSER root\nRUN ${step}\n`);
  const built = await daemon.cli(["build", "--memory", "640m", "-t", "hungry", dir]);
  expect(built.code).not.toBe(0);
  expect(built.stderr).toContain("nearly reached its memory limit");
});

it("a guest that a dead daemon has left frozen continues under the next one", async () => {
  await cli(daemon, "sandbox run web --name frozen");
  const pid = Number((await daemon.get("/v1/sandboxes/frozen"))["pid"]);
  await daemon.kill();
  process.kill(pid, "SIGSTOP");
  await daemon.start();
  await waitFor("the VM", () => !/^State:\s+T/m.test(readFileSync(`/proc/${pid}/status`, "utf8")));
  await waitFor(
    "the guest",
    async () => (await daemon.cli(["exec", "frozen", "sh", "-c", ":"])).code === 0,
  );
});

it("a guest that can never fit is stopped, and its client learns why", async () => {
  await runLarge("huge");
  const script = `while :; do ${fill(500)} conv=notrunc; done`;
  const { code, stderr } = await daemon.cli(["exec", "huge", "sh", "-c", script]);
  expect(code).not.toBe(0);
  expect(stderr).toContain("needs a node with more memory");
  expect(await untilStatus("huge", "STOPPED")).toHaveProperty("end.reason", "out_of_memory");
});

it("a guest that grows while its agent is blocked is still saved", async () => {
  await runLarge("deaf");
  await sh("deaf", `${fill(240)}; busybox mv /dev/shm/big /dev/shm/first`);
  // The agent blocks when it writes to a frozen file system. Commands cannot see its process, so
  // the growth begins after a delay.
  const freeze = "busybox fsfreeze --freeze /; : >/dev/shm/ready";
  const thaw = "busybox fsfreeze --unfreeze /";
  const output = sh("deaf", `${freeze}; busybox sleep 3; ${fill(280)}; ${thaw}; echo done`);
  const files = `${daemon.url}/v1/sandboxes/deaf/files`;
  await waitFor("the freeze", async () => (await fetch(`${files}/info?path=/dev/shm/ready`)).ok);
  const upload = fetch(`${files}?path=/note`, { method: "PUT", body: "text" });
  expect(await output).toBe("done\n");
  await upload;
  await daemon.says("a guest is saved while its programs run");
});
