/** Containers that mount only a folder or file of a volume. */
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { constants } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { SubpathGuard } from "../../src/daemon/control/mounts/subpath-guard.ts";
import { VolumeChannel } from "../../src/daemon/control/mounts/volume-channel.ts";
import { waitFor } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { createFields, fuseRequest, readFields } from "../support/fuse-requests.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";
import { joinStreams } from "../../src/system/join-streams.ts";

const user = new DockerUser();
user.program = `${CURRENT_CLIENTS}/docker`;
const { docker, expectFailure } = user;
const mount = (subpath: string, target: string) =>
  `--mount src=all,dst=${target},volume-subpath=${subpath}`;

useDockerNode(user);
const startOwner = () => docker(`run -d --name owner -v all:/all ${BOX}`);
beforeAll(async () => {
  await startOwner();
  await docker(
    "exec owner sh -c",
    `cd /all; busybox mkdir -p ann/v1 bob; echo ann >ann/v1/whose; echo bob >bob/whose
busybox ln -s v1 ann/current; busybox ln -s ../bob ann/logs`,
  );
});

test("a subpath cannot lead out of its volume", async () => {
  await docker("exec owner busybox ln -s /bin /all/out");
  await expectFailure(`run --rm ${mount("out", "/data")} ${BOX}`, 125, "leads out of the volume");
  for (const subpath of ["a/../..", "/a"])
    await expectFailure(`create ${mount(subpath, "/data")} ${BOX}`, 1, "within the volume");
});

test("a link in a subpath stays inside its own folder", async () => {
  expect(await docker(`run --rm ${mount("ann/current", "/d")} ${BOX} cat /d/whose`)).toBe("ann");
  await expectFailure(`run --rm ${mount("ann/logs", "/d")} ${BOX}`, 125, "its own folder");
});

test("a subpath is not filled from a link that a container has left", async () => {
  await docker("exec owner busybox ln -s ../bob /all/ann/.templatecenter-fill-complete");
  await user.attempt(`run --rm ${mount("ann", "/data")} ${BOX} true`);
  expect(await docker("exec owner cat /all/bob/whose")).toBe("bob");
});

test("the files of a fill replace nothing that another container has written meanwhile", async () => {
  await docker(
    "exec owner sh -c",
    `busybox mkdir -p /all/cy/.templatecenter-fill-complete; cd /all/cy; echo own >both
for name in both new; do echo image >.templatecenter-fill-complete/$name; done`,
  );
  expect(
    await docker(`run --rm ${mount("cy", "/data")} ${BOX} sh -c`, "cd /data; cat *; busybox ls -A"),
  ).toBe("own\nimage\nboth\nnew");
});

test("a mount or option that would only seem to protect a part of a volume is refused", async () => {
  await expectFailure(`create -v all:/all --tmpfs /all/bob:ro ${BOX}`, 1, "only a subpath");
  await expectFailure(`create -v all:/all -v /dev/null:/all/key ${BOX}`, 1, "only a subpath");
  const HostConfig = { Binds: ["all:/all"], MaskedPaths: ["/proc/kcore", "/proc/../all/bob"] };
  const creation = request({
    socketPath: user.socket,
    method: "POST",
    path: "/containers/create",
    headers: { "content-type": "application/json" },
  }).end(JSON.stringify({ Image: BOX, HostConfig }));
  const [response] = (await once(creation, "response")) as [IncomingMessage];
  expect(await text(response)).toMatch(/the path .*\/all\/bob.* in MaskedPaths is not supported/);
  await expectFailure(
    `create -v all:/all ${mount("bob", "/all/bob")},ro ${BOX}`,
    1,
    "its writable folders as subpaths",
  );
});

/** Sends requests to the guest with the disk, as a guest with a changed kernel could. */
async function connect(guard?: SubpathGuard) {
  const owner = await user.call("GET", "/sandboxes/owner");
  const writable = request({
    socketPath: join(daemon.dataDir, "templatecenter.sock"),
    method: "POST",
    path: `/v1/sandboxes/${String(owner["sandbox_id"])}/volume-server?volume=all`,
    headers: { "content-type": "application/octet-stream" },
  });
  writable.flushHeaders();
  const [readable] = (await once(writable, "response")) as [IncomingMessage];
  const whole = new VolumeChannel(joinStreams({ readable, writable }));
  onTestFinished(() => whole.close());
  const channel = guard?.confine(whole, () => undefined) ?? whole;
  const send = async (...fields: Parameters<typeof fuseRequest>) => {
    void channel.send(fuseRequest(...fields));
    return Buffer.from((await channel.messages.next()).value as Uint8Array);
  };
  return {
    lookUp: async (parent: bigint, name: string) =>
      (await send("lookup", parent, name)).readBigUInt64LE(16),
    errno: async (...fields: Parameters<typeof fuseRequest>) =>
      0 - (await send(...fields)).readInt32LE(4),
  };
}

test("no request of a subpath's guest reaches the rest of the volume", async () => {
  const whole = await connect();
  const [ann, bob] = [await whole.lookUp(1n, "ann"), await whole.lookUp(1n, "bob")];
  const own = await whole.lookUp(await whole.lookUp(ann, "v1"), "whose");
  const other = await whole.lookUp(bob, "whose");
  // ext4 accepts an inode without its generation, and 2 is its root.
  const forged = [bob, other, BigInt.asUintN(32, other), 2n];
  for (const node of forged) expect(await whole.errno("getattr", node)).toBe(0);

  const { lookUp, errno } = await connect(new SubpathGuard("ann"));
  const { EACCES, ESTALE } = constants.errno;
  expect(await errno("read", own, ...readFields(0n), 0, 0n, 0n)).toBe(0);
  expect(await lookUp(1n, "bob")).toBe(ann);
  expect(await errno("readdirplus", 1n, ...readFields(0n))).toBe(EACCES);
  expect(await errno("create", 1n, ...createFields("new"))).toBe(EACCES);
  expect(await errno("symlink", ann, ".templatecenter-fill-partial", "../bob")).toBe(EACCES);
  expect(await errno("lookup", ann, "..")).not.toBe(0);
  for (const node of forged)
    expect([
      await errno("read", node, ...readFields(0n)),
      await errno("lookup", node, "whose"),
      await errno("link", ann, node, "taken"),
      await errno("rename", ann, node, "v1", "given"),
    ]).toEqual([ESTALE, ESTALE, ESTALE, ESTALE]);
  expect(await errno("rename", ann, 1n, "v1", "given")).toBe(ESTALE);
});

test("a container keeps its folder and its open file in a subpath through a restart of the daemon", async () => {
  await docker(
    `run -d --name keeper ${mount("ann", "/d")} ${BOX} sh -c`,
    "cd /d/v1; exec 3>>log; echo before >&3; until [ -e /go ]; do sleep 0.1; done; echo after >&3; cat whose >&3",
  );
  const readLog = async () => (await user.attempt("exec owner cat /all/ann/v1/log")).stdout;
  await waitFor("the first line", async () => (await readLog()) === "before");
  await daemon.stop();
  await daemon.start();
  await user.follow(daemon);
  await docker("exec keeper busybox touch /go");
  await waitFor("the other lines", async () => (await readLog()) === "before\nafter\nann");
  await docker("rm -f keeper");
});

test("a subpath must exist only at the start, is filled, and outlasts a pause and a restart", async () => {
  await docker(
    `create --name part ${mount("a/b/", "/data")} ${mount("note", "/etc/note")},ro ${BOX}`,
  );
  await expectFailure("start part", 1, "subpath a/b cannot be mounted: no such file");
  await docker("exec owner sh -c", "busybox mkdir -p /all/a/b; echo noted >/all/note");
  await docker("start part");
  expect(await docker("exec part sh -c", "cat /etc/note >/data/new; echo /data/*")).toBe(
    "/data/index.html /data/new",
  );
  await expectFailure("exec part busybox touch /etc/note", 1, "Read-only");
  expect(await docker("exec owner cat /all/a/b/new")).toBe("noted");
  const fork = await (await user.start("sandbox fork part")).ended;
  expect(fork.stderr).toContain("writes the volume");
  await docker("pause part");
  await docker("rm -f owner");
  await docker("unpause part");
  expect(await docker("exec part cat /data/new")).toBe("noted");
  await docker("restart -t 0 part");
  expect(await docker("exec part cat /data/new")).toBe("noted");
  expect(await docker(`run --rm --volumes-from part ${BOX} cat /data/new`)).toBe("noted");
  await docker("rm -f part");
  await startOwner();
});
