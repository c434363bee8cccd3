/** VM processes that a daemon starts ahead for images, and for the templates in use. */
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { afterAll, beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { longTest } from "../support/long.ts";
import { sharedFolder } from "../support/shared.ts";

let daemon: TestDaemon;
let template_id: string;
let image: string;
let port: number;
const CONTENT = randomBytes(4_000_000);
const server = createServer((_request, response) => response.end(CONTENT));

beforeAll(async () => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  ({ port } = server.address() as AddressInfo);
  ({ daemon, templateId: template_id } = await startWebDaemon([
    "--sandbox-pool-size",
    "auto",
    "--guest-network-allow",
    `127.0.0.1:${port}`,
  ]));
  const layout = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  image = `oci:${layout}:demo`;
});
afterAll(async () => {
  server.close();
  await daemon.remove();
});

/** The pids of the warm VMs of a template, or of the base. */
const waiting = async (name = template_id) =>
  (await processesBelow(join(daemon.dataDir, "sandboxes/.waiting"))).filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`=templatecenter-${name}\0`);
    } catch {
      return false;
    }
  });

/** Runs the image, and checks that its sandbox has a VM that was ready before. */
async function runImage(name: string, ...flags: string[]): Promise<Row> {
  // A VM is ready when it has given up its scratch disk.
  const isReady = (pid: number) => readdirSync(`/proc/${pid}/cwd/disk/overlays`).length === 0;
  const before = await waitFor(
    "a ready VM",
    async () => {
      const pids = await waiting("base");
      return pids.some(isReady) && pids;
    },
    180_000,
  );
  const done = await daemon.cli(["run", "-d", "--name", name, ...flags, image]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  const started = await daemon.get(`/v1/sandboxes/${name}`);
  expect(before).toContain(started["pid"]);
  return started;
}

const shell = (name: string, script: string) => sandbox("exec", name, "--", "sh", "-c", script);

/** Starts sandboxes with this id until one gets a process that was there before. */
const inDemand = (sandbox_id: string): Promise<Row> =>
  waitFor("a sandbox with a waiting process", async () => {
    const before = await waiting();
    const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id });
    if (before.includes(Number(body["pid"]))) return body;
    await daemon.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
    return undefined;
  });

async function sandbox(...args: string[]): Promise<string> {
  const done = await daemon.cli(["sandbox", ...args]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
}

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

longTest(
  "such a VM takes a sandbox's rules and size, and is saved by the next daemon",
  async () => {
    await runImage("closed", "--network", "none", "--cpus", "1");
    const look = `busybox nproc; busybox wget -qO /dev/null http://10.0.2.2:${port} || echo refused`;
    expect(await shell("closed", `echo kept >/note; ${look}`)).toBe("1\nrefused\n");
    await daemon.kill();
    await daemon.start();
    const { body } = await daemon.request("POST", "/v1/sandboxes/closed/fork", {});
    const [{ sandbox: copy }] = body["items"] as [{ sandbox: { sandbox_id: string } }];
    for (const name of ["closed", copy.sandbox_id]) {
      expect(await shell(name, "echo 3 >/proc/sys/vm/drop_caches; cat /note /www/health")).toBe(
        "kept\nok\n",
      );
      await daemon.request("DELETE", `/v1/sandboxes/${name}`);
    }
  },
);

longTest("a sandbox from the warm pool is like any other, also after a crash", async () => {
  const started = await inDemand("quick");
  await fetchSandbox(started, "/health");
  await sandbox("exec", "quick", "--", "sh", "-c", "cat /etc/hostname > /note");
  await daemon.kill();
  await daemon.start();
  await expect.poll(waiting).toEqual([]);
  expect(await daemon.get("/v1/sandboxes/quick")).toMatchObject({ pid: started["pid"] });
  await sandbox("pause", "quick");
  await sandbox("resume", "quick");
  expect(await sandbox("exec", "quick", "--", "cat", "/note")).toBe("quick\n");
  await daemon.request("DELETE", "/v1/sandboxes/quick");
});

longTest("warm VMs don't keep their template from being deleted", async () => {
  await inDemand("last");
  await daemon.request("DELETE", "/v1/sandboxes/last");
  expect(await daemon.cli(["tpl", "delete", template_id])).toMatchObject({ code: 0 });
  await expect.poll(waiting).toEqual([]);
});
