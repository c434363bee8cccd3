/** A guest that would fill the memory limit of the daemon's container is paused, and loses nothing. */
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { cli } from "../support/web-cluster.ts";
import { LIMIT_MIB, daemon, fill, runLarge, sh, useLimitedNode } from "./setup/limited-node.ts";

useLimitedNode();

it("the sandbox that grows is paused with a reason, and finishes by itself", async () => {
  await Promise.all([cli(daemon, "sandbox run web --name quiet"), runLarge("hungry")]);
  const filling = sh("hungry", `${fill(400)}; busybox stat -c %s /dev/shm/big`);
  const paused = await waitFor("the pause", async () => {
    const sandbox = await daemon.get("/v1/sandboxes/hungry");
    return "memory_wait" in sandbox && sandbox;
  });
  const reason = RegExp(
    `node a nearly reached its memory limit of ${LIMIT_MIB}.* MiB, and this guest took \\d+`,
  );
  expect(paused).toMatchObject({ status: "RUNNING", pause_reason: expect.stringMatching(reason) });
  const late = sh("hungry", "echo waited");
  expect(await sh("quiet", "echo unharmed")).toBe("unharmed\n");

  expect(await late).toBe("waited\n");
  expect(await filling).toBe(`${400 * 2 ** 20}\n`);
  expect(await daemon.get("/v1/sandboxes/hungry")).not.toHaveProperty("pause_reason");
});

it("doctor and the node's size have the limit, and no sandbox may be larger", async () => {
  const { stdout } = await daemon.cli(["doctor"]);
  expect(stdout).toMatch(
    RegExp(`ok +memory limit +${LIMIT_MIB}.* MiB; with less than 128.* MiB free, the node pauses`),
  );
  expect(await daemon.get("/v1/nodes/self")).toMatchObject({ memory_bytes: LIMIT_MIB * 2 ** 20 });
  const refused = await daemon.cli(["sandbox", "run", "web", "--memory", "1g"]);
  expect(refused.stderr).toMatch(RegExp(`node a has ${LIMIT_MIB}.* MiB of memory`));
});
