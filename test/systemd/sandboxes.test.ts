/** Real guests under the unit's restrictions, which outlive the daemon that started them. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { guestDir, waitFor } from "../support/daemon.ts";
import { Container } from "./container.ts";
import { scaled } from "../support/time-scale.ts";

const data = "/var/lib/templatecenter";
const text = "answered by a sandbox under systemd";
let image: string;
let container: Container;
let sandboxId: string;
let guest: { pid: number; url: string };

const cli = (...args: string[]) => container.output("templatecenter", ...args, "--data-dir", data);
const property = (name: string) =>
  container.output("systemctl", "show", "-P", name, "templatecenter");
const response = async () => (await container.run("curl", ["-fsS", "-m", "10", guest.url])).stdout;

interface Sandbox {
  readonly sandbox_id: string;
  readonly status: string;
  readonly pid: number;
  readonly ports: Readonly<Record<string, { host: string; port: number }>>;
}
async function sandboxes(): Promise<Sandbox[]> {
  const { items } = JSON.parse(await cli("sandbox", "list", "--json")) as { items: Sandbox[] };
  return items;
}

/** Processes of the unit's control group, by name. */
async function processes(name: string): Promise<number[]> {
  const { stdout } = await container.run("pgrep", ["-u", "templatecenter", "-f", `^[^ ]*${name}`]);
  return stdout.trim().split("\n").filter(Boolean).map(Number);
}

const awaitEnd = (pid: number) =>
  waitFor("its end", async () => !(await processes("qemu-system")).includes(pid));

/** Resolves when another process than `pid` serves. */
const replaced = (pid: string) =>
  waitFor("the next daemon", async () => {
    const now = await property("MainPID");
    return now !== pid && now !== "0" && (await property("ActiveState")) === "active";
  });

beforeAll(async () => {
  image = await mkdtemp(join(tmpdir(), "tc-image-"));
  await assembleDemoImage(join(image, "whole"), { text });
  await assembleDemoImage(join(image, "lazy"), { text: "served on demand" });
  container = await Container.boot({
    files: {
      "etc/systemd/system/probe.target":
        "[Unit]\nRequires=basic.target\nAfter=basic.target\nAllowIsolate=yes\n",
      "etc/templatecenter/config.toml": 'driver = "qemu"\nlisten = "127.0.0.1:0"\n',
    },
    folders: { "srv/image": image, "srv/guest": guestDir },
  });
  await container.output("templatecenter", "install-units");
  await container.output("systemd-sysusers");
  await container.output("systemd-tmpfiles", "--create", "--prefix=/etc/templatecenter");
  await container.output("systemd-tmpfiles", "--create", `--prefix=${data}`);
  await container.output("cp", "-r", "/srv/guest", `${data}/guest`);
  await container.output("systemctl", "daemon-reload");
  await container.output("systemctl", "enable", "--now", "templatecenter");
});

afterAll(async () => {
  await container.end();
  await rm(image, { recursive: true, force: true });
});

/** A guest boots, is snapshotted and restored within the unit's restrictions. */
async function bootGuest(): Promise<void> {
  const source = ["--image", "oci:/srv/image/whole:demo", "--writable-layer-size", "1Gi"];
  const probe = ["--expose-port", "8080", "--probe", "8080", "--probe-path", "/health"];
  // The guest's memory is reserved as a whole, and the container has little.
  const small = ["--memory", "256"];
  await cli("tpl", "create-from-image", "--name", "demo", ...source, ...probe, ...small, "--wait");
  await cli("sandbox", "run", "demo");
  const [sandbox] = await sandboxes();
  const port = sandbox?.ports["8080"];
  sandboxId = sandbox?.sandbox_id ?? "";
  guest = { pid: sandbox?.pid ?? 0, url: `http://${port?.host}:${port?.port}/` };
  expect(await response()).toBe(`${text}\n`);
  expect(await processes("qemu-system")).toContain(guest.pid);
}

/** The guest goes on, and is found again after a kill -9 of the daemon and after a restart. */
async function replaceDaemon(): Promise<void> {
  for (const verb of [["kill", "--kill-whom=main", "--signal=KILL"], ["restart"]]) {
    const before = await property("MainPID");
    await container.output("systemctl", ...verb, "templatecenter");
    await replaced(before);
    expect(await response()).toBe(`${text}\n`);
    const found = await waitFor("the sandbox", async () => (await sandboxes())[0]);
    expect([found.sandbox_id, found.pid]).toEqual([sandboxId, guest.pid]);
  }
}

/** The sandbox is paused at a reboot, and then continues with its memory and its port. */
async function reboot(): Promise<void> {
  const shell = (script: string) =>
    container.output("templatecenter", "--data-dir", data, "exec", sandboxId, "sh", "-c", script);
  await shell("echo kept > /dev/shm/note");
  await container.reboot();
  await container.output("sysctl", "-w", "net.ipv4.ping_group_range=1 0");
  await container.output("systemctl", "start", "templatecenter");
  await expect.poll(response).toBe(`${text}\n`);
  expect(await shell("cat /dev/shm/note")).toBe("kept");
}

/** Guests may ping on a host that allows that to no group. */
async function expectPingAllowed(): Promise<void> {
  const group = await container.output("id", "-g", "templatecenter");
  expect(await container.output("sysctl", "-n", "net.ipv4.ping_group_range")).toBe(
    `${group}\t${group}`,
  );
}

/** A restarted daemon can end the guest. */
async function deleteSandbox(): Promise<void> {
  await cli("sandbox", "delete", sandboxId);
  expect(await sandboxes()).toEqual([]);
  await awaitEnd(guest.pid);
}

/** The disk server runs within the unit's restrictions, and outlives a restart. */
async function serveDisk(): Promise<void> {
  const holder = ["templatecenter", "--data-dir", "/var/tmp/holder"] as const;
  const addresses = ["--listen", "127.0.0.1:0", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const identity = ["--node-id", "holder", "--driver", "rootfs"];
  await container.output(...holder, "daemon", "--detach", ...identity, ...addresses);
  await container.output(...holder, "cluster", "join", await cli("cluster", "token"));
  await waitFor("the holder", async () =>
    /holder +ALIVE +yes/.test(await cli("cluster", "status")),
  );
  const node = await container.output("hostname");
  await cli("cluster", "drain", node);
  const lazy = ["--name", "lazy", "--on-demand", "--copies", "1", "--memory", "256", "--wait"];
  await cli("tpl", "create-from-image", "--image", "oci:/srv/image/lazy:demo", ...lazy);
  await cli("cluster", "undrain", node);
  await cli("sandbox", "run", "lazy", "--name", "reader");
  const servers = await processes("templatecenter-disks");
  expect(servers).toHaveLength(1);

  await container.output("systemctl", "restart", "templatecenter");
  const script = "echo 3 >/proc/sys/vm/drop_caches; cat /www/index.html";
  const read = ["--data-dir", data, "sandbox", "exec", "reader", "--", "sh", "-c", script];
  expect(await container.output("templatecenter", ...read)).toBe("served on demand");
  expect(await processes("templatecenter-disks")).toEqual(servers);
  const [reader] = await sandboxes();
  await cli("sandbox", "delete", "reader");
  await awaitEnd(reader!.pid);
}

/** A stop of the service leaves nothing of its own behind. */
async function stopService(): Promise<void> {
  await container.output("systemctl", "stop", "templatecenter");
  expect(await property("Result")).toBe("success");
  await expect.poll(() => processes("")).toEqual([]);
}

test(
  "sandboxes run under templatecenter.service, and outlive its restarts and a reboot",
  async () => {
    await bootGuest();
    await replaceDaemon();
    await reboot();
    await expectPingAllowed();
    await deleteSandbox();
    await serveDisk();
    await stopService();
  },
  scaled(600_000),
);
