/** Follows docs/operate/host-updates.md: three nodes get Debian 13's programs, one at a time. */
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { openRoot } from "../../scripts/lib/debian-root.mjs";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { bootHost, expectQemu, QEMU, readQemuVersion, shutDown } from "../support/host.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const cache = process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache");
const DEBIAN_13 = join(cache, "templatecenter/hosts/trixie");
const KINDS = {
  running: [],
  sleeping: ["--sleep-after", "1s"],
  paused: [],
  durable: ["--durable"],
};
const IDS = ["a", "b", "c"].flatMap((node) => Object.keys(KINDS).map((kind) => `${kind}-${node}`));

let nodes: Record<"a" | "b" | "c", TestDaemon>;
let dir: string;
const snapshots = new Map<string, string>();

const get = (id: string) => nodes.a.get(`/v1/sandboxes/${id}`);
const readNotes = (id: string) =>
  runShell(nodes.a, id, "cat /note /dev/shm/note 2>/dev/null; true");
const toNotes = (id: string) => `disk of ${id}\nmemory of ${id}\n`;
const takeSnapshot = async (id: string) =>
  /snap-\w+/.exec(await cli(nodes.a, `snapshot create ${id}`))![0];

async function awaitNode(node_id: string, fields: object): Promise<void> {
  for (const node of Object.values(nodes)) {
    await expect.poll(() => node.get(`/v1/nodes/${node_id}`)).toMatchObject(fields);
  }
}

async function updateHost(
  name: keyof typeof nodes,
  whileDown?: () => Promise<void>,
): Promise<void> {
  const [node, qemu_version] = [nodes[name], readQemuVersion(DEBIAN_13)];
  await shutDown(node);
  await whileDown?.();
  for (const path of ["/etc/ld.so.cache", "/usr"]) node.mounts[path] = join(DEBIAN_13, path);
  await expectQemu(node, qemu_version);
  await bootHost(node, dir);
  await awaitNode(name, {
    healthy: true,
    versions_extra: { qemu_version, cpu_features: expect.any(String) },
  });
  for (const other of Object.keys(nodes)) await awaitNode(other, { healthy: true });
  await cli(node, `cluster undrain ${name}`);
  await awaitNode(name, { drained: false });
}

beforeAll(async () => {
  const root = openRoot(DEBIAN_13, "trixie");
  if (!existsSync(join(DEBIAN_13, QEMU))) root.install(["qemu-system-x86"]);
  root.installNode();
  dir = await mkdtemp(join(tmpdir(), "tc-host-"));
  const [a, b, c] = await startWebCluster();
  nodes = { a, b, c };
  await cli(a, "tpl redo web --node b --node c --wait");
  for (const [name, node] of Object.entries(nodes)) {
    for (const [kind, flags] of Object.entries(KINDS)) {
      const id = `${kind}-${name}`;
      await cli(node, `sandbox run web --node ${name} --id ${id}`, ...flags);
      await runShell(
        node,
        id,
        `echo disk of ${id} > /note; busybox sync; echo memory of ${id} > /dev/shm/note`,
      );
    }
    await cli(node, `sandbox pause paused-${name}`);
    snapshots.set(`running-${name}`, await takeSnapshot(`running-${name}`));
    await waitFor(
      "a sandbox to sleep",
      async () => (await get(`sleeping-${name}`))["asleep_since"],
    );
  }
}, scaled(1_200_000));
afterAll(async () => {
  await Promise.all(Object.values(nodes).map((node) => node.remove()));
  await rm(dir, { recursive: true });
});

/** Resumes the running sandboxes of the first node after its reboot. */
async function updateFirstHost(): Promise<void> {
  await cli(nodes.a, "cluster drain a");
  await updateHost("a");
  for (const id of ["running-a", "durable-a"]) {
    await expect.poll(() => get(id)).toMatchObject({ status: "RUNNING", node_id: "a" });
  }
  expect(await cli(nodes.b, "cluster status")).toMatch(
    /can continue on every node[^]*best guest_cpu/,
  );
}

/** Boots a disk on any node, whichever QEMU has saved its memory. */
async function bootAcrossVersions(): Promise<void> {
  await cli(nodes.a, `sandbox run ${snapshots.get("running-a")} --boot --node a --id newer`);
  const snapshot = await takeSnapshot("newer");
  await cli(nodes.a, `snapshot deliver ${snapshot} --node b --boot`);
  await cli(nodes.b, `sandbox run ${snapshot} --boot --node b --id older`);
  expect(await readNotes("older")).toBe("disk of running-a\n");
  await cli(nodes.a, "rm -f newer older");
}

/** Continues a durable sandbox elsewhere while the second node reboots. */
async function updateSecondHost(): Promise<void> {
  await cli(nodes.b, "cluster drain b");
  await updateHost("b", () => expect.poll(() => readNotes("durable-b")).toBe(toNotes("durable-b")));
}

/** Empties the last node, whose sandboxes have only updated nodes to go to. */
async function updateLastHost(): Promise<void> {
  await cli(nodes.c, "cluster drain c --move");
  await expect.poll(() => nodes.c.items("/v1/sandboxes")).toEqual([]);
  await updateHost("c");
}

/** Has kept the memory and the disk of every sandbox and snapshot. */
async function expectAllNotes(): Promise<void> {
  await cli(nodes.a, "sandbox resume paused-a paused-b paused-c");
  for (const id of IDS) expect(await readNotes(id)).toBe(toNotes(id));
  for (const [id, snapshot] of snapshots) {
    await cli(nodes.a, `sandbox run ${snapshot} --id of-${id}`);
    expect(await readNotes(`of-${id}`)).toBe(toNotes(id));
  }
  // The new QEMU saves a state that has parts of both releases.
  for (const step of ["pause", "resume"]) await cli(nodes.a, `sandbox ${step} running-a`);
  expect(await readNotes("running-a")).toBe(toNotes("running-a"));
  expect(await cli(nodes.a, "compat matrix")).toContain("stale_replicas: 0\n");
}

it(
  "hosts get another QEMU one at a time, and no guest loses its memory or its disk",
  { timeout: scaled(600_000) },
  async () => {
    await updateFirstHost();
    await bootAcrossVersions();
    await updateSecondHost();
    await updateLastHost();
    await expectAllNotes();
  },
);
