/** Shared volumes with other nodes, pauses, restarts of the daemon, and competing starts. */
import { expect, it, onTestFinished } from "vitest";
import { waitFor } from "../support/daemon.ts";
import {
  api,
  create,
  createContainer,
  createVolume,
  expectFileSystem,
  inspect,
  listTemporaryGuests,
  readFileSystem,
  start,
  stop,
  useSharedVolumes,
} from "./setup/shared-volumes.ts";
import { a, b, cli, sh } from "./setup/volume-pair.ts";
import { callsWith } from "../support/customers.ts";

useSharedVolumes();

const fork = (id: string) =>
  api().call("POST /v1/sandboxes/{id}/fork", { params: { id }, body: { count: 2 }, silenceMs: 0 });

async function createShared(name: string) {
  await createVolume(name);
  return { mounts: [{ name, path: "/data" }] };
}

it("takes the disk from a container that was only created, which can still start", async () => {
  await createVolume("early");
  await createContainer("waiting", "early", { delete_when: "stopped" });
  await createContainer("eager", "early");
  await start("eager");
  await expectFileSystem("eager", "ext4");
  await sh("eager", "echo first > /data/note");
  await start("waiting");
  expect(await sh("waiting", "cat /data/note")).toBe("first\n");
});

it("gives each disk to exactly one of the containers that start at once", async () => {
  await Promise.all(["left", "right"].map(createVolume));
  const ids = ["one", "two", "three"];
  const mounts = [
    { name: "left", path: "/data" },
    { name: "right", path: "/data/inner" },
  ];
  await Promise.all(
    ids.map((id, index) =>
      createContainer(id, "left", { mounts: index === 1 ? mounts.toReversed() : mounts }),
    ),
  );
  await Promise.all(ids.map(start));
  expect((await Promise.all(ids.map(readFileSystem))).sort()).toEqual(["ext4", "fuse", "fuse"]);
  for (const id of ids) await sh(id, `echo ${id} >> /data/inner/log`);
  expect(await sh("one", "cat /data/inner/log")).toBe("one\ntwo\nthree\n");
});

it("writes each line once while a temporary guest hands the disk over", async () => {
  const shared = await createShared("lines");
  await create("holder", shared);
  await create("writer", shared);
  await stop("holder");
  const writing = sh(
    "writer",
    "exec 3>>/data/log; n=0; until [ -e /data/end ]; do echo $((n+=1)) >&3; done; echo $n",
  );
  await sh("writer", "until [ -s /data/log ]; do sleep .1; done");
  await start("holder");
  await sh(
    "holder",
    "n=$(wc -l </data/log); until [ $(wc -l </data/log) -gt $n ]; do sleep .1; done; touch /data/end",
  );
  const count = Number(await writing);
  expect(await sh("holder", "cat /data/log")).toBe(
    Array.from({ length: count }, (_, at) => `${at + 1}\n`).join(""),
  );
});

it("fills a volume for a sandbox that only reads, whose root still cannot write", async () => {
  await createVolume("static");
  await create("reader", {
    mounts: [{ name: "static", path: "/etc", read_only: true, fill: true }],
  });
  expect(
    await sh("reader", "mount -o remount,rw /etc; touch /etc/new 2>&1; grep -c ^root: /etc/passwd"),
  ).toMatch(/Read-only file system\n1\n$/);
  await create("writer", { mounts: [{ name: "static", path: "/data" }] });
  await expectFileSystem("writer", "ext4");
  expect(await sh("writer", "echo page > /data/new; ls -A /data")).not.toMatch(
    /templatecenter-fill|lost/,
  );
  expect(await sh("reader", "cat /etc/new")).toBe("page\n");
});

it("continues after a pause of either sandbox, and lets a waiting sandbox stop", async () => {
  const shared = await createShared("paused");
  await create("holder", shared);
  await createContainer("served", "paused", {
    main: { command: ["sh", "-c", "while :; do echo >/data/beat; sleep .2; done"] },
  });
  await start("served");
  for (const id of ["served", "holder"]) {
    await cli("sandbox", "pause", id);
    await cli("sandbox", "resume", id);
    await sh("served", `echo ${id} >> /data/log`);
  }
  expect(await sh("holder", "cat /data/log")).toBe("served\nholder\n");
  await cli("sandbox", "pause", "holder");
  await expect(create("late", shared)).rejects.toThrow(
    "sandbox holder has the volume paused, and is PAUSED",
  );
  expect(await stop("served")).toMatchObject({ status: "STOPPED" });
});

it("keeps deleted open files through pauses and restarts of the daemon, also in a subpath", async () => {
  const shared = await createShared("scratch");
  await create("holder", shared);
  await sh("holder", "mkdir /data/part");
  const part = { name: "scratch", path: "/part", subpath: "part" };
  await create("served", { mounts: [...shared.mounts, part] });
  const restartDaemon = async () => {
    await a.kill();
    await a.start();
  };
  const pause = async (id: string, meanwhile?: () => Promise<void>) => {
    await cli("sandbox", "pause", id);
    await meanwhile?.();
    await cli("sandbox", "resume", id);
  };
  const keepsFilesThrough = async (event: () => Promise<void>) => {
    const pid = await sh(
      "served",
      `exec 3>/data/gone 4>/part/gone; rm /data/gone /part/gone; echo one >&3; echo two >&4
      sleep 999 >/dev/null 2>&1 & echo $!`,
    );
    await event();
    expect(await sh("served", `cd /proc/${pid.trim()}/fd; cat 3 4`)).toBe("one\ntwo\n");
  };
  await keepsFilesThrough(() => pause("holder"));
  // A temporary guest ends with its last channel.
  await stop("holder");
  await keepsFilesThrough(async () => {
    await pause("served");
    await pause("served");
    await restartDaemon();
    await pause("served", restartDaemon);
  });
});

it("gives the disk back to a container that its policy restarts", async () => {
  const shared = await createShared("policy");
  await createContainer("crashing", "policy", { restart: "always" });
  await start("crashing");
  await create("served", shared);
  const reading = sh("served", "until [ -e /data/end ]; do sleep .1; done; cat /data/end");
  await a.request("POST", "/v1/sandboxes/crashing/signal", { signal: 9 });
  await waitFor("the restart", async () => {
    const { restart_count, main } = await inspect("crashing");
    return restart_count === 1 && main?.pending !== true;
  });
  await expectFileSystem("crashing", "ext4");
  await sh("crashing", "echo back > /data/next; mv /data/next /data/end");
  expect(await reading).toBe("back\n");
});

it("gives each fork its own anonymous volume, with the files that were not flushed yet", async () => {
  const shared = await createShared("pages");
  await create("author", shared);
  await expect(fork("author")).rejects.toMatchObject({ code: "sandbox_has_volumes" });
  const own = { name: "own", path: "/data", anonymous: true, create: { size_bytes: 2 ** 25 } };
  await create("original", { mounts: [{ name: "pages", path: "/pages", read_only: true }, own] });
  await sh("original", "echo before > /data/log");
  const volumesBefore = await cli("volume", "list", "-q");
  const ids = (await fork("original")).items.map(({ sandbox }) => sandbox?.sandbox_id ?? "");
  await sh("author", "echo page > /data/new");
  for (const id of [...ids, "original"]) await sh(id, `echo ${id} >> /data/log`);
  for (const id of [...ids, "original"]) {
    expect(await sh(id, "cat /pages/new")).toBe("page\n");
    await stop(id);
    await start(id);
    expect(await sh(id, "cat /data/log")).toBe(`before\n${id}\n`);
  }
  await cli("sandbox", "delete", ...ids);
  expect(await cli("volume", "list", "-q")).toBe(volumesBefore);
});

it("serves another node through restarts of both daemons, and follows its last user", async () => {
  const shared = await createShared("far");
  await cli("tpl", "redo", "web", "--node", "b", "--wait");
  await create("near", shared);
  await create("remote", { ...shared, node: "b" });
  const sum = await sh(
    "remote",
    "dd if=/dev/urandom of=/big bs=1M count=3; dd if=/big of=/data/big bs=1M; md5sum < /big",
  );
  expect(await sh("near", "md5sum < /data/big")).toBe(sum);
  await stop("near");
  for (const daemon of [b, a]) {
    await daemon.kill();
    await daemon.start();
    await waitFor(
      "the other node",
      async () => (await a.request("GET", "/v1/sandboxes/remote")).status === 200,
    );
    expect(await sh("remote", "md5sum < /data/big")).toBe(sum);
  }
  expect(await listTemporaryGuests()).toMatchObject([{ node_id: "a" }]);
  await stop("remote");
  await start("remote");
  await expectFileSystem("remote", "ext4");
  expect(await sh("remote", "md5sum < /data/big")).toBe(sum);
});

it("serves a project's volume to the role use, also on a drained node", async () => {
  onTestFinished(async () => {
    await cli("token", "reset");
    await cli("cluster", "undrain", "a");
  });
  await cli("project", "create", "team");
  await cli("tpl", "share", "web");
  const createCaller = async (role: "write" | "use") => {
    const { token } = await api().call("POST /v1/tokens", {
      body: { name: role, role, project: "team" },
    });
    return callsWith([a], token);
  };
  const [write, use] = [await createCaller("write"), await createCaller("use")];
  await write(0, "POST", "/v1/volumes", { name: "notes", size_bytes: 2 ** 25 });
  const request = { template_id: "web", mounts: [{ name: "notes", path: "/data" }] };
  for (const name of ["holder", "served"])
    expect(await use(0, "POST", "/v1/sandboxes", { ...request, name })).toMatchObject({
      status: 201,
    });
  await sh("team/holder", "echo own > /data/note");
  await api().call("POST /v1/nodes/{id}/drain", { params: { id: "a" }, body: {} });
  await stop("team/holder");
  expect(await sh("team/served", "cat /data/note")).toBe("own\n");
  expect(await listTemporaryGuests()).toMatchObject([{ project: "team", node_id: "a" }]);
});
