/** Real sandboxes fall asleep, and their users do not notice. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { processesBelow } from "../support/daemon.ts";
import { asleep, daemon, get, getStatus, run, sh, useSleepNode } from "./setup/sleep-node.ts";

const processes = () => processesBelow(join(daemon.dataDir, "sandboxes"));

useSleepNode();

describe("a sandbox with sleep_after_s", () => {
  it("has no process while it is idle, and a host port or a command wakes it", async () => {
    const started = await run("nap");
    await sh("nap", "sleep 4321 >&- 2>&- & echo $! >/dev/shm/pid; echo 10.1.1.1 db >>/etc/hosts");
    await asleep("nap");
    const sleeping = await get("nap");
    expect(sleeping).toMatchObject({ status: "RUNNING", ports: started["ports"] });
    expect(sleeping).not.toHaveProperty("pid");
    // Looking at it does not wake it.
    const stats = await daemon.get("/v1/sandboxes/nap/stats");
    expect(stats).toMatchObject({ cpu_used_pct: 0 });
    expect((await fetch(`${daemon.url}/v1/sandboxes/nap/log`)).status).toBe(200);
    const metrics = await (await fetch(`${daemon.url}/metrics`)).text();
    expect(metrics).toMatch(/^templatecenter_sandboxes_asleep(\{.*\})? 1$/m);
    expect(await processes()).toEqual([]);

    const burst = await Promise.all([1, 2, 3].map(() => getStatus(started)));
    expect(burst).toEqual([200, 200, 200]);
    await asleep("nap");
    const found = await sh("nap", "cat /proc/$(cat /dev/shm/pid)/comm; tail -n 1 /etc/hosts");
    expect(found).toBe("sleep\n10.1.1.1 db\n");
    expect((await get("nap"))["ports"]).toEqual(started["ports"]);
  });
});
