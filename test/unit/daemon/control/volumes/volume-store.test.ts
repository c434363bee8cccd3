/** Volumes of a node and their users. */
import { mkdtempSync, rmSync } from "node:fs";
import { readdir, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { withoutEnclosedVolumes } from "../../../../../src/migrations/sandboxes/enclosed-volumes.ts";
import { Volumes } from "../../../../../src/daemon/control/volumes/volume-store.ts";
import { createVolumeService } from "../../../../../src/daemon/control/volumes/volume-service.ts";
import { takeVolumes } from "../../../../../src/daemon/control/volumes/volume-use.ts";
import { realClock } from "../../../../../src/system/clock.ts";
import { realFolders } from "../../../../../src/daemon/host/effects/folders.ts";
import {
  groupByVolumes,
  summarizeSandbox,
  toCapabilities,
  type RuntimeDriver,
  type SandboxInfo,
  type VolumeImages,
  type VolumeInfo,
} from "../../../../../src/domain/index.ts";
import { createDisks } from "../../../../support/disks.ts";
import { recordingLog } from "../../../../support/source-ports.ts";

let dir: string;
beforeEach(() => (dir = mkdtempSync(join(tmpdir(), "tc-volumes-"))));
afterEach(() => rmSync(dir, { recursive: true }));

const images: VolumeImages = {
  ...createDisks().images,
  make: (path) => writeFile(path, "image", { flag: "wx" }),
  check: () => Promise.resolve(),
  grow: () => Promise.resolve(),
};
const open = async (more: Partial<ConstructorParameters<typeof Volumes>[0]> = {}) => {
  const log = recordingLog();
  const volumes = new Volumes({
    folders: realFolders,
    images,
    dirs: { volumes: dir, "volume-snapshots": join(dir, "snapshots") },
    clock: realClock,
    log,
    ...more,
  });
  await volumes.load();
  return volumes;
};
const sandbox = (sandbox_id: string, status: string, read_only?: boolean) =>
  ({
    sandbox_id,
    status,
    volumes: [{ name: "data", path: "/data", ...(read_only && { read_only }) }],
  }) as SandboxInfo;
const context = { requestId: "r", actor: "socket" };

interface Other {
  readonly volumes?: Volumes;
  readonly driver?: Pick<RuntimeDriver, "name" | "capabilities">;
  readonly ask?: () => Promise<readonly VolumeInfo[]>;
  readonly fetchSandboxes?: () => Promise<SandboxInfo[]>;
  /** The inventory of a member with 0.3.0. */
  readonly released?: SandboxInfo[];
}
const serve = async ({
  volumes,
  driver = { name: "qemu", capabilities: toCapabilities(["volumes"]) },
  ask: fetchVolumes,
  fetchSandboxes = async () => [],
  released,
}: Other = {}) =>
  createVolumeService({
    diskHolders: { withDisksFree: (_keys, work) => work() },
    nodeId: "a",
    volumes: volumes ?? (await open()),
    inventory: {
      updateVolume: () => Promise.resolve(),
      volumes: () => [],
      findVolumes: () => [],
      sandboxes: () => released?.map((info) => summarizeSandbox(info)) ?? [],
      findSandboxes: () => [],
      onRemoteChange: () => undefined,
    },
    fetchSandboxes,
    publishesNeeds: () => released === undefined,
    quotas: { measureFreeDisk: async () => Infinity, within: (_project, _demand, work) => work() },
    claimName: (_key, create) => create(),
    sandboxes: { listByVolume: () => [], handOver: { lock: (_id, work) => work() } },
    driver,
    space: {
      assertWritable: () => Promise.resolve(),
      reserve: async () => ({ wrote: () => undefined, release: () => undefined }),
    },
    others: () => (fetchVolumes === undefined ? [] : ["b"]),
    fetchVolumes: fetchVolumes ?? (() => Promise.resolve([])),
  });

describe("a volume with a sandbox on another node", () => {
  const remote = (more: Partial<SandboxInfo>): SandboxInfo => ({
    sandbox_id: "box",
    node_id: "b",
    template_id: "tpl-1",
    status: "STOPPED",
    created_at: "2026-01-01T00:00:00Z",
    labels: {},
    ports: {},
    timings: {},
    ...more,
  });
  const mounts = [{ name: "data", path: "/data" }];
  const beSilent = () => Promise.reject(new Error("down"));
  const withVolume = async (other: Other) => {
    const service = await serve({ ask: async () => [], ...other });
    await service.create({ name: "data" }, context);
    return service;
  };

  test("stays if that node fails before the sandbox's fact has left it", async () => {
    const service = await withVolume({ fetchSandboxes: beSilent });
    await service.own("data", summarizeSandbox(remote({ mounts })));
    await expect(service.delete("data", context)).rejects.toThrow("its node b does not respond");
  });

  test("is unused if that node is down, and has neither reported nor announced a user", async () => {
    const service = await withVolume({ fetchSandboxes: beSilent });
    expect(await service.get("data")).not.toHaveProperty("use_unknown_on");
    await service.delete("data", context, { ifUnused: true });
  });

  test("refuses a sandbox that appears right after its node's last response to a deletion", async () => {
    const announcements: Promise<unknown>[] = [];
    const service = await withVolume({
      async fetchSandboxes() {
        const user = summarizeSandbox(remote({ mounts }));
        announcements.push(service.own("data", user).catch((error: unknown) => error));
        return [];
      },
    });
    await service.delete("data", context);
    expect(await announcements.at(-1)).toMatchObject({ code: "volume_busy" });
  });

  test("refuses new sandboxes during the rollback of the sandbox that has its disk", async () => {
    const volumes = await open();
    const service = await withVolume({ volumes });
    const announce = () => service.own("data", summarizeSandbox(remote({ mounts })));
    const rollback = service.whileSoleUser(sandbox("db", "RUNNING"), announce);
    await expect(rollback).rejects.toThrow("volume data is being rolled back");
    expect(await announce()).toHaveLength(1);
  });

  test("is not rolled back with its sandbox if another appears right after the first survey", async () => {
    const volumes = await open();
    const responses = [[], [remote({ mounts })]];
    const service = await withVolume({
      volumes,
      fetchSandboxes: async () => responses.shift() ?? [],
    });
    const rollback = service.whileSoleUser(sandbox("db", "RUNNING"), async () => "done");
    await expect(rollback).rejects.toThrow("would undo what sandbox box has written");
  });

  test("stays for a container to which 0.3.0 serves it", async () => {
    const labels = { "templatecenter.docker.shares": "other,data" };
    const service = await withVolume({ fetchSandboxes: async () => [remote({ labels })] });
    await expect(service.delete("data", context)).rejects.toMatchObject({ code: "volume_in_use" });
  });

  test("stays while a node with containers of 0.3.0 is down", async () => {
    const released = [remote({ main: { pending: true } })];
    const service = await withVolume({ fetchSandboxes: beSilent, released });
    await expect(service.delete("data", context)).rejects.toThrow("may be in use on node b");
  });

  test("is needed neither by a temporary guest nor by another project", async () => {
    const others = [remote({ mounts, purpose: "volume" }), remote({ mounts, project: "acme" })];
    const service = await withVolume({ fetchSandboxes: async () => others });
    expect((await service.get("data")).needed_by).toEqual([]);
  });
});

test("only a volume with files of 0.3.0 takes the place of an anonymous volume inside it", async () => {
  await writeFile(join(dir, "old.ext4"), "image");
  const record = { format: 1, size_bytes: 100, created_at: "2026-01-01T00:00:00Z" };
  await writeFile(join(dir, "old.json"), JSON.stringify(record));
  const copy = (_from: string, to: string) => writeFile(to, "image");
  const volumes = await open({ images: { ...images, copy } });
  const creator = await serve({ volumes });
  await creator.create({ name: "new" }, context);
  for (const name of ["old", "new"]) {
    await volumes.addSnapshot(name, "one", "socket", async () => undefined);
    await creator.create({ name: `from-${name}`, from: `${name}:one` }, context);
  }
  const restarted = await serve();
  const find = async (key: string) => (key === "inner" ? undefined : restarted.find(key));
  const hasInnerVolume = async (name: string) => {
    const inner = { name: "inner", path: "/app/modules", anonymous: true };
    const mounts = [{ name, path: "/app" }, inner];
    const request = { template_id: "tpl-1", owner: { client: "docker" }, mounts };
    return (await withoutEnclosedVolumes({ find }, request, undefined)).mounts?.includes(inner);
  };
  const found = await Promise.all(["old", "from-old", "new", "from-new"].map(hasInnerVolume));
  expect(found).toEqual([false, false, true, true]);
});

test("a sandbox with two volumes ties the sandboxes of both into one group", () => {
  const groups = groupByVolumes(["a", "", "b", "c", "", "ab"], (names) => names.split(""));
  expect(groups).toEqual([["a", "b", "ab"], [""], ["c"], [""]]);
});

describe("the volumes of a node", () => {
  test("are there after a restart, and leave nothing when they are deleted", async () => {
    const first = await open();
    await Promise.all([first.create("b", 100, "socket"), first.create("a", 200, "socket")]);
    const twice = first.create("a", 1, "socket");
    await expect(twice).rejects.toMatchObject({ code: "volume_already_exists" });
    await writeFile(join(dir, "half.ext4.new"), "unfinished");
    const next = await open();
    expect(next.list()).toEqual(first.list());
    expect(next.list()).toMatchObject([{ name: "a", size_bytes: 200 }, { name: "b" }]);
    await next.remove("a");
    await next.remove("b");
    await expect(next.remove("b")).rejects.toMatchObject({ code: "volume_not_found" });
    expect(await readdir(dir)).toEqual([]);
  });

  test("keep the names of projects apart, also after a restart", async () => {
    const first = await open();
    for (const key of ["data", "red/data", "blue/data"]) await first.create(key, 100, "socket");
    const next = await open();
    expect(next.list().map(({ project, name }) => [project, name])).toEqual([
      ["blue", "data"],
      [undefined, "data"],
      ["red", "data"],
    ]);
    const mount = [{ name: "data", path: "/data" }];
    const ofOperator = sandbox("one", "RUNNING");
    const [taken] = takeVolumes(mount, next, [ofOperator], "red");
    expect(taken?.path).toBe(join(dir, "red.data.ext4"));
    const ofRed = { ...ofOperator, project: "red" };
    expect(() => takeVolumes(mount, next, [ofRed], "red")).toThrow("sandbox one has the volume");
    expect(() => takeVolumes(mount, next, [], "green")).toThrow("volume data not found");
  });

  test("are not there when the disk had no space for them", async () => {
    const make = () => Promise.reject(new Error("ENOSPC"));
    const volumes = await open({ images: { ...images, make } });
    await expect(volumes.create("a", 100, "socket")).rejects.toThrow("ENOSPC");
    expect([volumes.list(), await readdir(dir)]).toEqual([[], []]);
  });
});

test("a sandbox that has ended by itself has its volume no more, a paused one keeps it", async () => {
  const volumes = await open();
  await volumes.create("data", 100, "socket");
  const take = (read_only: boolean, ...others: SandboxInfo[]) =>
    takeVolumes([{ name: "data", path: "/data", read_only }], volumes, others);
  const mine = { name: "data", path: join(dir, "data.ext4"), mountPath: "/data" };
  expect(take(false, sandbox("one", "STOPPED"))).toEqual([{ ...mine, readOnly: false }]);
  expect(take(true, sandbox("one", "PAUSED", true))).toEqual([{ ...mine, readOnly: true }]);
  for (const status of ["STARTING", "RUNNING", "PAUSED"]) {
    expect(() => take(true, sandbox("one", status))).toThrow("sandbox one has the volume data");
    expect(() => take(false, sandbox("one", status, true))).toThrow("to read; others can only");
  }
});

describe("a request about a volume", () => {
  test("is refused by a driver that has none", async () => {
    const service = await serve({ driver: { name: "exec", capabilities: toCapabilities([]) } });
    const rejection = {
      code: "driver_unsupported",
      message: expect.stringContaining("driver exec"),
    };
    const creating = service.create({ name: "data" }, context);
    await expect(creating).rejects.toMatchObject(rejection);
    const starting = service.assertHere([{ name: "data", path: "/data" }]);
    await expect(starting).rejects.toMatchObject(rejection);
    await service.assertHere([]);
  });

  test("names the nodes that did not respond", async () => {
    const service = await serve({ ask: () => Promise.reject(new Error("it is down")) });
    await service.create({ name: "data" }, context);
    const unanswered = [{ node_id: "b", reason: "it is down" }];
    expect(await service.list()).toMatchObject({ items: [{ name: "data" }], unanswered });
    const starting = service.assertHere([{ name: "other", path: "/data" }]);
    await expect(starting).rejects.toThrow("it may be on b, which did not respond");
  });
});
