/** Guests that a pause for memory does not help, or that do not cooperate with it. */
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { daemon, fill, runLarge, sh, untilStatus, useLimitedNode } from "./setup/limited-node.ts";

useLimitedNode();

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
