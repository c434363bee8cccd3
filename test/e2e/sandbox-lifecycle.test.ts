/** The lifecycle of a real sandbox, by the command line and over restarts of its daemon. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { buildExecutable } from "../support/build.ts";
import {
  frames,
  processesBelow,
  runCli,
  waitFor,
  type Row,
  type TestDaemon,
} from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;
let main: string;
let template_id: string;

beforeAll(async () => {
  main = await buildExecutable();
  ({ daemon, templateId: template_id } = await startWebDaemon());
});
afterAll(() => daemon.remove());

const cli = async (...args: string[]) => {
  const done = await runCli(main, ["--data-dir", daemon.dataDir, "sandbox", ...args]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
};
const get = (id: string, query = "") => daemon.get(`/v1/sandboxes/${id}${query}`);
const until = (id: string, status: string) =>
  waitFor(`${id} to be ${status}`, async () => (await get(id))["status"] === status);

describe("a sandbox that pauses when its time is over", () => {
  it("continues where it was when somebody uses it, also after restarts", async () => {
    const lifecycleFlags = [
      "--timeout",
      "2h",
      "--on-timeout",
      "pause",
      "--auto-resume",
      "--name",
      "nap",
    ];
    await cli("run", template_id, "--id", "one", ...lifecycleFlags);
    await cli("exec", "nap", "--", "sh", "-c", "sleep 4321 & echo $! > /dev/shm/pid");
    const pid = await cli("exec", "nap", "--", "cat", "/dev/shm/pid");
    await cli("timeout", "nap", "0");
    await until("one", "PAUSED");
    expect(await processesBelow(join(daemon.dataDir, "sandboxes"))).toEqual([]);
    expect(await cli("list", "--status", "paused")).toContain("nap");
    expect(await cli("timeout", "nap", "2h")).toBe(
      "nap is paused, and is paused again 7200 s after it is resumed\n",
    );
    expect(await cli("info", "nap")).toMatch(
      /^timeout: 7200 s after it is resumed\nstarted_by: socket$/m,
    );
    expect(await cli("list")).toMatch(/ STARTED_BY\n.* socket\n/);
    await daemon.kill();
    await daemon.start();
    expect(await get("nap")).toMatchObject({ status: "PAUSED", labels: {} });
    // The command wakes it. Memory, and with it the process, is as it was.
    const found = await cli("exec", "nap", "--", "sh", "-c", "cat /proc/$(cat /dev/shm/pid)/comm");
    expect([found, Number(pid) > 0]).toEqual(["sleep\n", true]);
    const now = await get("one");
    expect(Date.parse(String(now["end_at"])) - Date.now()).toBeGreaterThan(3_500_000 / 2);
    await fetchSandbox(now, "/health");
    const stats = JSON.parse(await cli("stats", "nap", "--json")) as { items: Row[] };
    const [use] = stats.items as Record<string, number>[];
    expect(use!["memory_total_bytes"]).toBeGreaterThan(90_000_000);
    expect(use!["memory_used_bytes"]).toBeGreaterThan(1_000_000);
    expect(use!["memory_host_bytes"]).toBeGreaterThan(1_000_000);
    expect(use!["disk_total_bytes"]).toBeGreaterThan(use!["disk_used_bytes"]!);
    expect(use!["cpu_used_pct"]).toBeGreaterThanOrEqual(0);
    expect(await cli("stats")).toMatch(/^one +[\d.]+ % +/m);
    await cli("delete", "nap");
  });
});

describe("a sandbox whose VM ended while no daemon ran", () => {
  it("gives its files to cp, and start boots it from its disk", async () => {
    const flags = ["--name", "work", "--timeout", "1h", "--disk-rate", "200MiB"];
    await cli("run", template_id, "--id", "kept", ...flags);
    const write = "mkdir /work && echo result > /work/file && busybox sync";
    await cli("exec", "work", "--", "sh", "-c", `${write} && echo before > /proc/1/fd/1`);
    await waitFor("its log", async () => (await cli("logs", "work")).includes("before"));
    const before = await get("kept");
    await daemon.kill();
    process.kill(Number(before["pid"]), "SIGKILL");
    await daemon.start();
    await until("kept", "STOPPED");

    const local = join(daemon.dataDir, "copied");
    await cli("cp", "work:/work", local);
    expect(readFileSync(join(local, "file"), "utf8")).toBe("result\n");
    const removal = await daemon.request("DELETE", "/v1/sandboxes/work/files?path=/work");
    expect(removal).toMatchObject({ status: 409, body: { code: "wrong_status" } });

    expect(await cli("start", "work")).toBe("sandbox started: work\n");
    const after = await get("kept");
    expect(after).toMatchObject({ status: "RUNNING", name: "work", timeout_s: 3_600 });
    expect(after).not.toHaveProperty("end");
    expect(after["limits"]).toEqual({ disk_bytes_per_s: 200 * 1_048_576 });
    await fetchSandbox(after, "/health");
    const shown = "cat /work/file /proc/sys/kernel/hostname; echo after > /proc/1/fd/1";
    expect(await cli("exec", "work", "--", "sh", "-c", shown)).toBe("result\nkept\n");
    await waitFor("both logs", async () => /before\n[^]*after\n/.test(await cli("logs", "work")));
    expect((await daemon.request("POST", "/v1/sandboxes/work/start")).status).toBe(409);
    await cli("delete", "work");
    expect(readdirSync(join(daemon.dataDir, "sandboxes"))).toEqual([".bases"]);
  });
});

describe("the end of a sandbox", () => {
  it("has its reason within a second, in events, lists and the record that stays", async () => {
    const stop = new AbortController();
    const events: Row[] = [];
    const following = (async () => {
      for await (const { data } of frames(`${daemon.url}/v1/events`, stop.signal))
        events.push(data);
    })().catch(() => undefined);
    await cli("run", template_id, "--id", "two", "--timeout", "1s");
    await cli("run", template_id, "--id", "three");
    await cli("exec", "three", "--", "sh", "-c", "echo last words > /proc/1/fd/1");
    await waitFor("its log", async () => (await cli("logs", "three")).includes("last words"));
    const began = Date.now();
    // Its connection ends with it.
    await cli("exec", "three", "--", "busybox", "poweroff", "-f").catch(() => undefined);
    await until("three", "STOPPED");
    expect(Date.now() - began).toBeLessThan(20_000);
    expect(await get("three")).toMatchObject({ end: { reason: "powered_off" } });
    await cli("delete", "three");
    await waitFor("the end of two", async () => (await cli("list", "--all")).includes("time was"));
    const list = await cli("list", "--all");
    expect(list).toMatch(/^two .* DELETED .* its time was over$/m);
    expect(list).toMatch(/^three .* it was powered off from inside$/m);
    expect(await cli("list")).not.toMatch(/two|three/);
    await daemon.kill();
    await daemon.start();
    expect(await cli("info", "three")).toContain("it was powered off from inside, at 20");
    expect(await cli("logs", "three")).toContain("last words");
    const text = JSON.stringify(events);
    for (const reason of ["timed_out", "powered_off"]) expect(text).toContain(reason);
    stop.abort();
    await following;
  });
});

describe("a sandbox with a size of its own", () => {
  it("is larger than its template, and grows while it runs", async () => {
    const look = "busybox nproc; busybox grep MemTotal /proc/meminfo";
    const inside = async () => {
      const [cpus, kib = 0] =
        (await cli("exec", "big", "--", "sh", "-c", look)).match(/\d+/g) ?? [];
      return [Number(cpus), Math.ceil(Number(kib) / 131_072) * 128];
    };
    const shown = await cli("run", template_id, "--id", "big", "--cpus", "2", "--memory", "256");
    expect(shown).toContain("size: 2 CPU, 256 MiB\nmax_size: 4 CPU, 4 GiB\n");
    expect(await inside()).toEqual([2, 256]);
    await fetchSandbox(await get("big"), "/health");
    expect(await cli("resize", "big", "--memory", "512m")).toBe("big has 2 CPU, 512 MiB\n");
    expect(await inside()).toEqual([2, 512]);

    const resize = (body: Row) => daemon.request("POST", "/v1/sandboxes/big/resize", body);
    for (const body of [{ memory: "256Mi" }, { memory: "5Gi" }, { cpus: 5 }]) {
      expect(await resize(body)).toMatchObject({ status: 409, body: { code: "size_unavailable" } });
    }
    for (const body of [{}, { memory: "512" }, { cpus: 0 }, { cpus: "many" }]) {
      expect(await resize(body)).toMatchObject({ status: 400 });
    }
    expect(await get("big")).toMatchObject({ cpu_count: 2, memory_mib: 512 });
    await cli("delete", "big");
  });
});
