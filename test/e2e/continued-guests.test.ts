/** What the users and programs of a guest find after a pause, a fork, a rollback and a commit. */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { untilPoolIsIdle } from "../../src/cli/host-check/processes.ts";
import { Client, type Sandbox } from "../../src/client/library/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";

const connections: Socket[] = [];
const server = createServer((socket) => connections.push(socket.on("error", () => undefined)));
let port: number;
let daemon: TestDaemon;
let client: Client;

beforeAll(async () => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  ({ port } = server.address() as AddressInfo);
  ({ daemon } = await startWebDaemon(["--guest-network-allow", `10.0.2.2:${port}`]));
  client = new Client({ dataDir: daemon.dataDir });
});
afterEach(async () => {
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes"))
    await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
});
afterAll(async () => {
  await daemon.remove();
  for (const socket of connections) socket.destroy();
  server.close();
});

const shell = async (sandbox: Sandbox, script: string) =>
  (await sandbox.exec(script)).stdout.trim();

test("a commit has its sandbox's user, folder, command and memory, also after a redo", async () => {
  const origin = await client.run("web", {
    command: ["sh", "-c", "echo started >> /dev/shm/starts; exec sleep 9999"],
    user: "1234",
    cwd: "/www",
  });
  await expect
    .poll(() => shell(origin, "cat /dev/shm/starts; echo kept > /dev/shm/note"))
    .not.toBe("");
  const template = await origin.commit({ name: "saved", tags: ["saved-live"] });
  const describeCopy = async () => {
    const copy = await client.run("saved-live");
    const found = await shell(copy, "id -u; pwd; cat /dev/shm/starts /dev/shm/note");
    await copy.delete();
    return found;
  };
  expect(await describeCopy()).toBe("1234\n/www\nstarted\nkept");
  await cli(daemon, "tpl redo saved --wait");
  expect(await describeCopy()).toBe("1234\n/www\nstarted\nkept");
  await cli(daemon, "tpl redo saved --wait --discard-memory");
  expect(await describeCopy()).toMatch(/^1234\n\/www(\nstarted)?$/);

  await (await client.getTemplate("web")).promote("saved-live");
  expect(await client.rollbackTag("saved-live")).toMatchObject({ template_id: template.id });
});

test("no copy of a guest's memory gets a host folder that nobody serves", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-continued-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const run = daemon.cli(["run", "--name", "work", "-v", `${dir}:/work`, "web", "sleep", "9999"]);
  const touch = ["sandbox", "exec", "work", "--", "sh", "-c", ": > /work/file"];
  await waitFor("the folder", async () => (await daemon.cli(touch)).code === 0);
  await cli(daemon, "snapshot create work --name mounted");
  for (const line of ["tpl commit work --wait", "sandbox fork work", "sandbox run mounted"])
    expect((await daemon.cli(line.split(" "))).stderr, line).toContain("a host folder at /work");
  await cli(daemon, "tpl commit work --no-memory --name disk --wait");
  expect(await shell(await client.run("disk"), "grep -c /work /proc/mounts")).toBe("0");
  await cli(daemon, "rm -f work");
  await run;
});

/** Runs `check` on the guest that each kind of restore gives. `prepare` comes before each save. */
async function restoreInAllWays(
  prepare: (sandbox: Sandbox) => Promise<unknown>,
  check: (sandbox: Sandbox, way: string) => Promise<void>,
): Promise<void> {
  const ways: Record<string, (sandbox: Sandbox) => Promise<Sandbox>> = {
    async pause(sandbox) {
      await sandbox.pause();
      await sandbox.resume();
      return sandbox;
    },
    async rollback(sandbox) {
      await sandbox.rollback(await sandbox.snapshot());
      return sandbox;
    },
    fork: async (sandbox) => (await sandbox.fork())[0],
    snapshot: async (sandbox) => client.run((await sandbox.snapshot()).id),
    commit: async (sandbox) => client.run((await sandbox.commit()).id),
  };
  for (const [way, restore] of Object.entries(ways)) {
    const sandbox = await client.run("web");
    await prepare(sandbox);
    const restored = await restore(sandbox);
    await check(restored, way);
    for (const one of new Set([sandbox, restored])) await one.delete();
  }
}

test("a restore keeps a guest's own names, and resets the connections that it has cut", async () => {
  const prepare = async (sandbox: Sandbox) => {
    const before = connections.length;
    await sandbox.exec(`echo "127.0.0.9 orders.test" >> /etc/hosts
      echo "options attempts:4" >> /etc/resolv.conf; hostname chosen
      setsid nc 10.0.2.2 ${port} -e sh -c 'cat 2> /tmp/end' < /dev/null > /dev/null 2>&1 &`);
    await waitFor("the connection", async () => connections.length > before);
  };
  await restoreInAllWays(prepare, async (sandbox, way) => {
    const script = "grep orders /etc/hosts; grep attempts /etc/resolv.conf; hostname";
    expect(await shell(sandbox, script), way).toBe(
      "127.0.0.9 orders.test\noptions attempts:4\nchosen",
    );
    await waitFor(`a reset after the ${way}`, async () =>
      (await shell(sandbox, "cat /tmp/end")).includes("reset by peer"),
    );
  });
});

test("a template's program learns that its connection is cut, also in a warm VM", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-image-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const script = `nc 10.0.2.2 ${port} -e sh -c 'cat 2> /tmp/end'; sleep 600`;
  const before = connections.length;
  const { job_id, template_id } = await daemon.submit({
    source_image_ref: (await assembleDemoImage(dir)).reference,
    writable_layer_size: "64Mi",
    container_overrides: { resources: { mem: "128Mi" }, command: ["/bin/sh", "-c", script] },
  });
  expect(await daemon.ended(job_id)).toMatchObject({ status: "READY" });
  expect(connections.length).toBe(before + 1);
  for (const way of ["new VM", "warm VM"]) {
    const sandbox = await client.run(template_id);
    await waitFor(`a reset in a ${way}`, async () =>
      (await shell(sandbox, "cat /tmp/end")).includes("reset by peer"),
    );
    await untilPoolIsIdle({ dataDir: daemon.dataDir });
  }
});

test("a fork gets its own name beside the lines that its guest has added", async () => {
  const origin = await client.run("web");
  await origin.exec(`echo "127.0.0.9 orders.test" >> /etc/hosts`);
  const [fork] = await origin.fork();
  const names = await shell(fork, "hostname; cat /etc/hosts");
  expect(names).toMatch(new RegExp(`^${fork.id}\n[^]*${fork.id}[^]*orders.test`));
  expect(names).not.toContain(origin.id);
});

test("a guest's reset reaches the server as a reset", async () => {
  const sandbox = await client.run("web");
  const accepted = once(server, "connection") as Promise<[Socket]>;
  // A socket that is closed with unread data sends a reset.
  const script = "until [ -e /tmp/close ]; do sleep 0.1; done";
  await sandbox.exec(`setsid nc 10.0.2.2 ${port} -e sh -c '${script}' > /dev/null 2>&1 &`);
  const [socket] = await accepted;
  const ended = once(socket.resume(), "end").catch((error: unknown) => error);
  socket.write("unread");
  await waitFor("the data", async () => /^tcp +6 /m.test(await shell(sandbox, "netstat -tn")));
  await sandbox.exec("touch /tmp/close");
  expect(await ended).toMatchObject({ code: "ECONNRESET" });
});
