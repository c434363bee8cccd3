/** A guest that keeps writing more memory than its node has is not paused and resumed for ever. */
import { expect, it } from "vitest";
import { daemon, fill, runLarge, untilStatus, useLimitedNode } from "./setup/limited-node.ts";

useLimitedNode();

it("a guest that can never fit is stopped, and its client learns why", async () => {
  await runLarge("huge");
  const script = `while :; do ${fill(500)} conv=notrunc; done`;
  const { code, stderr } = await daemon.cli(["exec", "huge", "sh", "-c", script]);
  expect(code).not.toBe(0);
  expect(stderr).toContain("needs a node with more memory");
  expect(await untilStatus("huge", "STOPPED")).toHaveProperty("end.reason", "out_of_memory");
});
