/** What the users of a sandbox see while its guest's agent is blocked. */
import { expect, it, onTestFinished } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

/** The next connection to the guest's web server thaws the file system. */
const FREEZE = `count() { busybox awk '/^Tcp: [0-9]/ { print $7 }' /proc/net/snmp; }
before=$(count); busybox fsfreeze --freeze /; : > /dev/shm/frozen
while [ $(count) = $before ]; do busybox sleep 1; done; busybox fsfreeze --unfreeze /`;

it("a guest that stops responding gets a note, fails commands, and may recover", async () => {
  const { daemon } = await startWebDaemon();
  onTestFinished(() => daemon.remove());
  const request = { template_id: "web", sandbox_id: "box" };
  const { body: sandbox } = await daemon.request("POST", "/v1/sandboxes", request);
  const path = "/v1/sandboxes/box";
  const exec = (script: string) => daemon.cli(["exec", "box", "sh", "-c", script]);

  const freezing = exec(FREEZE);
  const frozen = `${path}/files/info?path=/dev/shm/frozen`;
  await waitFor("the freeze", async () => (await daemon.request("GET", frozen)).status === 200);
  // The agent blocks when it writes to a frozen file system.
  const copying = fetch(`${daemon.url}${path}/files?path=/file`, {
    method: "PUT",
    headers: { "content-type": "application/octet-stream" },
    body: "text",
  });
  const reason = "its guest has not responded for over 30 s";
  expect((await freezing).stderr).toContain(reason);
  expect(await (await copying).text()).toContain(reason);
  expect((await exec(":")).stderr).toContain(reason);
  await expect.poll(async () => (await daemon.get(path))["note"]).toBe(reason);

  await fetchSandbox(sandbox, "/health");
  await expect.poll(async () => (await daemon.get(path))["note"]).toBeUndefined();
  expect((await exec(":")).code).toBe(0);
});
