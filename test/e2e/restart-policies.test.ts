/** Restart policies after a second power cut, a failing command, and a stop. */
import { beforeAll, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { cli } from "../support/web-cluster.ts";
import { cutPower, daemon, get, until, usePowerCutHost } from "./setup/power-cut-host.ts";

usePowerCutHost();

// A sandbox that has booted from its disk after a power cut.
beforeAll(async () => {
  await cli(daemon, "sandbox run web --id service --restart on-failure --timeout 1h");
  await runShell(daemon, "service", "echo synced > /note; busybox sync");
  await cutPower();
  const hasRestarted = async () => {
    const { status, restart_count } = await get("service");
    return status === "RUNNING" && restart_count === 1;
  };
  await waitFor("the restart", () => hasRestarted().catch(() => false), 200_000);
});

it("keeps what was synced after a resume and a snapshot", async () => {
  for (const step of ["sandbox pause", "sandbox resume", "snapshot create"])
    await cli(daemon, `${step} service`);
  await runShell(daemon, "service", "echo again >> /note; busybox sync");
  await cutPower();
  await until("service", { status: "RUNNING", restart_count: 2 });
  expect(await runShell(daemon, "service", "cat /note")).toBe("synced\nagain\n");
});

it("runs a failing main command again, as often as the policy says", async () => {
  await cli(daemon, "run -d --id job --restart on-failure:2 web sh -c", "echo attempt; exit 3");
  await until("job", { status: "STOPPED", restart_count: 2, end: { exit_code: 3 } });
  expect((await cli(daemon, "logs job")).match(/^attempt$/gm)).toHaveLength(3);
  expect(await cli(daemon, "sandbox info job")).toContain("restart: on-failure:2, 2 times so far");
});

it("obeys a stop, with `always` only until the daemon's next start", async () => {
  const ids = ["unless-stopped", "always"];
  for (const id of ids) await cli(daemon, `sandbox run web --id ${id} --restart ${id}`);
  await cli(daemon, "stop -t 0", ...ids);
  const stopped = { status: "STOPPED", stop_requested: true };
  for (const id of ids) expect(await get(id)).toMatchObject(stopped);
  await daemon.stop();
  await daemon.start();
  await until("always", { status: "RUNNING", restart_count: 1 });
  expect(await get("unless-stopped")).toMatchObject(stopped);
  await cli(daemon, "start unless-stopped");
  expect(await get("unless-stopped")).not.toHaveProperty("stop_requested");
});
