/** Volumes that a start creates, and that a deletion takes along, with real guests. */
import { afterAll, expect, onTestFinished, test } from "vitest";
import { type Call, callsWith } from "../support/customers.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { guestDaemon, joinMember } from "../support/guest-daemon.ts";
import { freePort } from "../support/registry.ts";
import { a, cli, sh, useVolumePair } from "./setup/volume-pair.ts";

useVolumePair();
let far: TestDaemon | undefined;
afterAll(() => far?.remove());

const MIB = 1024 ** 2;
const named = (name: string) => ({ name, path: `/${name}`, create: {} });
const anonymous = (name: string) => ({ ...named(name), anonymous: true });
const toRequest = (name: string, mounts: Row[]) => ({
  template_id: "web",
  node: "self",
  name,
  mounts,
});

async function start(name: string, mounts: Row[], more: Row = {}): Promise<void> {
  const { status, body } = await a.request("POST", "/v1/sandboxes", {
    ...toRequest(name, mounts),
    ...more,
  });
  expect(status, JSON.stringify(body)).toBe(201);
}

async function listVolumes(prefix: string, caller?: Call): Promise<string[]> {
  const { body } = await (caller?.(0, "GET", "/v1/volumes") ?? a.request("GET", "/v1/volumes"));
  const volumes = body["items"] as { name: string }[];
  return volumes.map(({ name }) => name).filter((name) => name.startsWith(prefix));
}

async function createCaller(...flags: string[]) {
  // While a token exists, requests over TCP need one.
  onTestFinished(async () => {
    await cli("token", "reset");
  });
  const { token } = JSON.parse(await cli("token", "create", "--json", ...flags)) as Row;
  return callsWith([a], String(token));
}

test("run --rm -v keeps the command's last writes, and logs no warning about them", async () => {
  const words = "run --rm --node a -m 256 -v last:/data builtin:busybox sh -c".split(" ");
  // The deletion races with the guest's own shutdown.
  for (const count of [1, 2, 3]) {
    const done = await a.cli([...words, "echo x >>/data/log; cat /data/log"]);
    expect(done, done.stderr).toMatchObject({ code: 0, stdout: "x\n".repeat(count) });
  }
  await cli("volume", "delete", "last");
  expect(a.output.match(/.*may lack its last writes.*/g)).toBeNull();
});

test("concurrent starts create a volume once, and rm -v deletes it with its last user", async () => {
  const mounts = [
    { ...anonymous("x-both"), create: { labels: { tier: "gold" } } },
    named("x-named"),
  ];
  const owner = { client: "tool" };
  await Promise.all(["one", "two"].map((name) => start(name, mounts, { owner })));
  expect(await a.get("/v1/volumes/x-both")).toMatchObject({ owner, labels: { tier: "gold" } });
  await cli("rm", "-fv", "one");
  expect(await listVolumes("x-")).toEqual(["x-both", "x-named"]);
  await cli("rm", "-fv", "two");
  expect(await listVolumes("x-")).toEqual(["x-named"]);
});

test("a failed start deletes only the anonymous volumes that it has created", async () => {
  await start("taken", [anonymous("f-old")]);
  await cli("rm", "-f", "taken");
  const mounts = [anonymous("f-old"), anonymous("f-new"), { name: "absent", path: "/absent" }];
  const { body } = await a.request("POST", "/v1/sandboxes", toRequest("failed", mounts));
  expect(body).toMatchObject({ code: "volume_not_found" });
  expect(await listVolumes("f-")).toEqual(["f-old"]);
});

test("delete_when deletes the volume before wait reports the removal", async () => {
  await start("brief", [anonymous("w-brief")], { delete_when: "stopped" });
  const left = a.get("/v1/sandboxes/brief/wait?deleted=true").then(() => listVolumes("w-"));
  await cli("kill", "brief");
  expect(await left).toEqual([]);
});

test("a volume on a silent node is deleted after its return, also after a restart", async () => {
  // Nodes that both restart find each other again only at a former port.
  const flags = ["--node-id", "far", "--p2p-listen", `/ip4/127.0.0.1/tcp/${await freePort()}`];
  far = await guestDaemon([...flags, "--swarm-port", "0"]);
  await joinMember(a, far, "far");
  await start("far", [anonymous("r-far")]);
  await cli("kill", "far");
  await cli("volume", "move", "r-far", "far");
  await far.stop();
  await cli("rm", "-v", "far");
  expect(await listVolumes("r-")).toEqual(["r-far"]);
  await a.stop();
  await a.start();
  await far.start();
  await expect.poll(() => listVolumes("r-")).toEqual([]);
});

test("under a disk quota, several containers fit with several volumes each", async () => {
  await a.request("POST", "/v1/projects", { name: "small", max_disk_bytes: 1_024 * MIB });
  await cli("tpl", "share", "web");
  const call = await createCaller("--role", "write", "--project", "small");
  for (const name of ["q1", "q2", "q3"]) {
    const mounts = ["a", "b", "c"].map((letter) => anonymous(name + letter));
    expect(await call(0, "POST", "/v1/sandboxes", toRequest(name, mounts))).toMatchObject({
      status: 201,
    });
  }
  expect((await call(0, "GET", "/v1/volumes/q1a")).body).toMatchObject({ size_bytes: 80 * MIB });
  for (const name of ["q1", "q2", "q3"])
    await call(0, "DELETE", `/v1/sandboxes/${name}?volumes=true`);
  expect(await listVolumes("q", call)).toEqual([]);
});

test("the role use neither creates nor deletes volumes, and gets folders instead", async () => {
  const call = await createCaller("--role", "use", "--template", "web");
  const run = (mounts: Row[]) =>
    call(0, "POST", "/v1/sandboxes", { ...toRequest("user", mounts), delete_when: "stopped" });
  expect(await run([named("u-named")])).toMatchObject({ status: 403 });
  await cli("volume", "create", "u-old");
  expect(await run([anonymous("u-old"), anonymous("u-new")])).toMatchObject({ status: 201 });
  expect(await sh("user", "echo kept > /u-new/note; cat /u-new/note")).toContain("kept");
  expect(await call(0, "DELETE", "/v1/sandboxes/user?volumes=true")).toMatchObject({ status: 204 });
  expect(await listVolumes("u-", call)).toEqual(["u-old"]);
});
