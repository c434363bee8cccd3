import { describe, expect, test } from "vitest";
import {
  type SandboxInfo,
  findSourceSandbox,
  listAllMounts,
  listNeededKeys,
} from "../../../src/domain/index.ts";
import { isEnclosedFolder } from "../../../src/migrations/sandboxes/container-volumes.ts";
import { upgradeSandbox } from "../../../src/migrations/sandboxes/sandbox-forms.ts";
import { deriveWanted } from "../../../src/migrations/sandboxes/unfinished-restarts.ts";
import { aSandbox } from "../../support/fake-http-service.ts";

const ID = `sb-${"a".repeat(24)}`;
const disk = { name: "disk", path: "/disk" };
const share = { name: "share", path: "/share", read_only: true };
const container = aSandbox({
  sandbox_id: ID,
  labels: { "templatecenter.docker": "" },
  volumes: [disk],
});
const folder = (number: number, path: string) => ({
  name: `${ID}-volume-${number}`,
  path,
  anonymous: true,
});
const toStored = (...writable_folders: string[]) => ({
  client_data: JSON.stringify({ shares: [share] }),
  guest: {
    writable_folders,
    tmpfs: [{ path: "/tmp" }],
    folders: [{ path: "/bind" }, { path: "/share", read_only: true }],
  },
});

const convert = (...folders: string[]) =>
  upgradeSandbox({ info: container, spec: toStored(...folders) });

test("disks and shares become mounts once, and only binds stay with the client", () => {
  const { info, spec } = convert();
  expect(info).toMatchObject({ owner: { client: "docker" }, mounts: [disk, share] });
  expect(spec.guest?.folders).toEqual([{ path: "/bind" }]);
  expect(upgradeSandbox({ info, spec })).toStrictEqual({ info, spec });
});

test("the label of served volumes becomes a field, without the shares that are mounts now", () => {
  const serve = (names: string) => {
    const labels = { ...container.labels, "templatecenter.docker.shares": names };
    return upgradeSandbox({ info: { ...container, labels }, spec: toStored() });
  };
  expect(serve("share").info.served_volumes).toBeUndefined();
  expect(serve("source,cache").info.served_volumes).toEqual(["source", "cache"]);
  expect(upgradeSandbox(serve("source"))).toStrictEqual(serve("source"));
});

test("a sandbox that is no container keeps its exclusive volumes", () => {
  const sandbox = { info: { ...container, labels: {} }, spec: toStored("/data") };
  expect(upgradeSandbox(sandbox)).toStrictEqual(sandbox);
});

test.each(["", "null", '{"shares":[{"name":"../x","path":"/share"}]}'])(
  "the client data %j has no shares",
  (client_data) => {
    const { info } = upgradeSandbox({ info: container, spec: { ...toStored(), client_data } });
    expect(info.mounts).toEqual([disk]);
  },
);

test("each folder that nothing covers has one name", () => {
  const folders = [
    "/disk/in",
    "/data/",
    "//data",
    "/tmp",
    "/disk/",
    "/dev/x",
    "/bind/modules",
    "/share/in",
  ];
  const { info, spec } = convert(...folders);
  const deferred = [folder(0, "/disk/in"), folder(6, "/share/in")];
  const all = [disk, share, ...deferred, folder(1, "/data"), folder(5, "/bind/modules")];
  expect(listAllMounts(info, spec)).toEqual(all);
  expect(info.deferred_mounts).toEqual(deferred);
  expect(all.filter(isEnclosedFolder)).toEqual([folder(0, "/disk/in")]);
  expect(findSourceSandbox(folder(1, "/data").name)).toBe(ID);
});

test("the folders that 0.5.0 stores for mounts without a disk are dropped", () => {
  const successor = aSandbox({
    volumes: [disk],
    mounts: [disk, share],
    deferred_mounts: [folder(1, "/data")],
  });
  const folders = [{ path: "/bind" }, { path: "/share" }, { path: "/data" }];
  const { spec } = upgradeSandbox({ info: successor, spec: { guest: { folders } } });
  expect(spec).toEqual({ guest: { folders: [{ path: "/bind" }] } });
  expect(listNeededKeys(successor)).toContain(`${ID}-volume-1`);
});

test.each([
  ["templatecenter.docker.volume-server", 15],
  ["templatecenter.volume-files", 30],
])("the label %s alone makes no temporary guest", (label, idle_timeout_s) => {
  const read = (more: Partial<SandboxInfo>) =>
    upgradeSandbox({ info: aSandbox({ labels: { [label]: "" }, ...more }), spec: {} }).info.purpose;
  expect(read({})).toBeUndefined();
  expect(read({ delete_when: "stopped", idle_timeout_s })).toBe("volume");
});

describe("a row of 0.4.0", () => {
  const [EARLIER, LATER] = ["2026-01-01T00:00:00.000Z", "2026-01-01T00:01:00.000Z"];
  const NOW = Date.parse(LATER);
  const main = { pending: true, started_at: EARLIER };
  const restarted = aSandbox({ status: "RUNNING", restart: "always", main, restarted_at: LATER });

  test("wants the command of a guest that its policy has booted", () => {
    const wanted = { state: "command", cause: "policy" };
    expect(deriveWanted(restarted, NOW)).toEqual(wanted);
    expect(deriveWanted(aSandbox({ restart: "always", main, status: "STOPPED" }), NOW)).toEqual(
      wanted,
    );
  });

  test.each<[string, Partial<SandboxInfo>]>([
    ["an idle start", { restarted_at: undefined }],
    ["a stop with unfinished mounts", { status: "STOPPED", deferred_mounts: [folder(1, "/data")] }],
    ["a lease", { lease: { restarts: true } }],
    ["a failed command", { main: { ...main, error: { code: "command_not_found", detail: "" } } }],
    ["its command's start", { main: { started_at: LATER } }],
  ])("wants nothing after %s", (_name, fields) => {
    expect(deriveWanted({ ...restarted, ...fields }, NOW)).toBeUndefined();
  });
});
