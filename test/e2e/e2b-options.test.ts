/**
 * The unmodified E2B SDK uses volumes, options of ports, and pauses and snapshots without memory.
 */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(() => daemon.remove());

function sdk(body: string): Promise<unknown> {
  const { url } = daemon;
  const api = `${url}/e2b`;
  const env = {
    E2B_API_KEY: "e2b_00",
    E2B_API_URL: api,
    E2B_VOLUME_API_URL: api,
    E2B_SANDBOX_URL: url,
  };
  const script = `
    const { Sandbox, Volume } = sdk;
    const create = (options, name = "web") => Sandbox.create(name, { requestTimeoutMs: 200_000, ...options });
    const slow = { requestTimeoutMs: 200_000 };
    const run = async (one, command) => (await one.commands.run(command)).stdout.trim();
    /** Leaves a file and a process. */
    const mark = async (one) => {
      await one.files.write("/root/kept", "kept");
      await one.commands.run("sleep 999", { background: true, timeoutMs: 0 });
    };
    const look = async (one) => [await one.files.read("/root/kept"), (await one.commands.list()).length];
    const port = (one, number) => fetch(${JSON.stringify(url)}, {
      headers: { "e2b-sandbox-id": one.sandboxId, "e2b-sandbox-port": String(number) },
    });
    const failure = (work) => work.then(() => "accepted", (error) => error.message);
    ${body}`;
  return evaluateSdk(script, { env });
}

it("a pause without memory keeps files and volumes, also across a restart of the daemon", async () => {
  const id = await sdk(`
    const volume = await Volume.create("data");
    const one = await create({ volumeMounts: { "/data": volume }, lifecycle: { onTimeout: "pause", autoResume: true } });
    await mark(one);
    await one.files.write("/data/file", "on the volume");
    await one.pause({ mode: "filesystem" });
    return one.sandboxId;`);
  await daemon.stop();
  await daemon.start();
  expect(await daemon.get(`/e2b/sandboxes/${String(id)}`)).toMatchObject({
    state: "paused",
    pauseMode: "filesystem",
    volumeMounts: [{ name: "data", path: "/data" }],
  });
  const found = await sdk(`
    const asleep = (await port({ sandboxId: "${String(id)}" }, 8080)).status;
    const one = await Sandbox.connect("${String(id)}", slow);
    const seen = [asleep, ...(await look(one)), await one.files.read("/data/file")];
    await one.kill();
    const volume = await Volume.connect("data");
    return [...seen, volume.domain, await volume.readFile("/file"), await Volume.list(),
      await Volume.destroy("data"), await Volume.destroy("data")];`);
  expect(found).toEqual([
    502,
    "kept",
    0,
    "on the volume",
    expect.stringMatching(/^sandbox\.localhost:/),
    "on the volume",
    [{ volumeId: "data", name: "data" }],
    true,
    false,
  ]);
});

it("a snapshot without memory has the files, and its sandbox keeps the processes", async () => {
  const found = await sdk(`
    const one = await create();
    await mark(one);
    const { snapshotId } = await one.createSnapshot({ mode: "filesystem", ...slow });
    const copy = await create({}, snapshotId);
    const seen = [await look(one), await look(copy)];
    await Promise.all([one.kill(), copy.kill()]);
    return seen;`);
  expect(found).toEqual([
    ["kept", 1],
    ["kept", 0],
  ]);
});

it("a fully paused sandbox can boot instead, and a timeout can pause without memory", async () => {
  const id = String(
    await sdk(`
    const one = await create({ lifecycle: { onTimeout: { action: "pause", mode: "filesystem" } } });
    await mark(one);
    await run(one, "busybox sync");
    await one.pause();
    return one.sandboxId;`),
  );
  expect(await daemon.cli(["sandbox", "resume", "--boot", id])).toMatchObject({ code: 0 });
  const found = await sdk(`
    const one = await Sandbox.connect("${id}");
    const seen = await look(one);
    await one.setTimeout(1_000);
    return seen;`);
  expect(found).toEqual(["kept", 0]);
  await expect
    .poll(() => daemon.get(`/v1/sandboxes/${id}`))
    .toMatchObject({ status: "PAUSED", pause_mode: "filesystem" });
});

it("requests reach a port with the masked host, or over TLS", async () => {
  const found = await sdk(`
    const one = await create({ network: { maskRequestHost: "inside.example:\${PORT}", httpsPorts: [8080] } });
    await one.files.write("/tmp/www/cgi-bin/host", '#!/bin/sh\\nprintf "HTTP/1.0 200 OK\\\\r\\\\n\\\\r\\\\n$HTTP_HOST"\\n');
    await run(one, "busybox chmod +x /tmp/www/cgi-bin/host; busybox httpd -p 9000 -h /tmp/www");
    const headers = { "e2b-sandbox-id": one.sandboxId, "e2b-sandbox-port": "9000" };
    const host = await (await fetch(process.env.E2B_SANDBOX_URL + "/cgi-bin/host", { headers })).text();
    const { network } = await one.getInfo();
    return { host, plain: (await (await port(one, 8080)).json()).message, network };`);
  expect(found).toMatchObject({
    host: "inside.example:9000",
    plain: expect.stringContaining("port 8080 does not speak HTTPS") as string,
    network: { maskRequestHost: "inside.example:${PORT}", httpsPorts: [8080] },
  });
});

it("fields that are not served are refused by name, also with empty settings", async () => {
  const found = await sdk(`return [
    await failure(create({ mcp: { time: {} } })),
    await failure(create({ network: { httpsPorts: [49983] } })),
    await failure(create({ network: { maskRequestHost: "a b" } })),
  ];`);
  expect(found).toEqual([
    expect.stringMatching(/^400: mcp is not supported here/),
    expect.stringMatching(/^400: .*httpsPorts/),
    expect.stringMatching(/^400: .*maskRequestHost/),
  ]);
});

it("one request measures several sandboxes, and leaves out those that do not run", async () => {
  const [running, paused] = (await sdk(`
    const both = [await create(), await create()];
    await both[1].pause();
    return both.map(({ sandboxId }) => sandboxId);`)) as [string, string];
  const found = await daemon.get(`/e2b/sandboxes/metrics?sandbox_ids=${running},${paused},none`);
  expect(found).toEqual({ sandboxes: { [running]: expect.objectContaining({ cpuCount: 1 }) } });
  expect(await daemon.request("GET", "/e2b/health")).toMatchObject({ status: 204 });
});

it("takes sizes, a retention and a strict pause, and describes builds and secrets", async () => {
  const found = await sdk(`
    const { Template, Secret } = sdk;
    const one = await create({ cpuCount: 1, memoryMB: 128, lifecycle: { onTimeout: "pause" } });
    await one.setPausedRetention(86_400_000);
    await one.pause({ strict: true });
    const { cpuCount, memoryMB, state } = await one.getInfo();
    const { defaultBuild } = await Template.getInfo("web");
    const builds = await Template.listBuilds("web").nextItems();
    const filled = Secret.fill(await Secret.create("key", "0123456789abcdef"));
    return { id: one.sandboxId, sandbox: [cpuCount, memoryMB, state], filled,
      isDefault: builds.map((build) => build.buildId === defaultBuild.buildId) };`);
  expect(found).toMatchObject({
    sandbox: [1, 128, "paused"],
    isDefault: [true],
    filled: "${e2b.secrets.key}",
  });
  const { id } = found as { id: string };
  expect(await daemon.get(`/v1/sandboxes/${id}`)).toMatchObject({ delete_after_s: 86_400 });
  expect((await daemon.request("GET", `/e2b/sandboxes/${id}/future`)).status).toBe(501);
  await daemon.request("DELETE", `/v1/sandboxes/${id}`);
});
