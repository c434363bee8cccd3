/** VM processes that a daemon starts ahead for images, and for the templates in use. */
import { hash } from "node:crypto";
import { expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { CONTENT, daemon, port, runImage, sandbox, shell, useWarmNode } from "./setup/warm-node.ts";

useWarmNode();

it("a node's first image gets a warm VM, with its ports, large packets and a disk that lasts", async () => {
  expect(await fetchSandbox(await runImage("first", "-P"), "/health")).toBe("ok\n");
  const download = `busybox wget -qO /file http://10.0.2.2:${port}; cat /sys/class/net/eth0/statistics/rx_packets`;
  expect(Number(await shell("first", download))).toBeLessThan(CONTENT.length / 8_000);
  await sandbox("pause", "first");
  await sandbox("resume", "first");
  await daemon.request("POST", "/v1/sandboxes/first/stop", { grace_s: 0 });
  await sandbox("start", "first");
  expect(await shell("first", "ls /tmp; busybox md5sum </file")).toBe(
    `${hash("md5", CONTENT)}  -\n`,
  );
  // Only the guest of a base was booted with this parameter.
  expect(await shell("first", "cat /proc/cmdline")).toContain("templatecenter.base");
  await daemon.request("DELETE", "/v1/sandboxes/first");
});
