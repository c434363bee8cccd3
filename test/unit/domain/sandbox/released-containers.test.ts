import { expect, test } from "vitest";
import {
  type SandboxInfo,
  convertReleased,
  findSourceSandbox,
  isEnclosedFolder,
  listAllMounts,
  listNeededKeys,
  withServedFolders,
  withoutServedFolders,
} from "../../../../src/domain/index.ts";
import { aSandbox } from "../../../support/fake-http-service.ts";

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

function convert(...folders: string[]) {
  const { fields, spec } = convertReleased(container, toStored(...folders))!;
  return { info: { ...container, ...fields }, spec };
}

test("disks and shares become mounts once, and only binds stay with the client", () => {
  const { info, spec } = convert();
  expect(info).toMatchObject({ owner: { client: "docker" }, mounts: [disk, share] });
  expect(spec.guest.folders).toEqual([{ path: "/bind" }]);
  expect(convertReleased(info, spec)).toBeUndefined();
});

test("a sandbox that is no container keeps its exclusive volumes", () => {
  expect(convertReleased({ ...container, labels: {} }, toStored("/data"))).toBeUndefined();
});

test.each(["", "null", '{"shares":[{"name":"../x","path":"/share"}]}'])(
  "the client data %j has no shares",
  (client_data) => {
    expect(listAllMounts(container, { ...toStored(), client_data })).toEqual([disk]);
  },
);

test("each folder that nothing covers has one name, before and after the conversion", () => {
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
  expect(listAllMounts(container, toStored(...folders))).toEqual(all);
  expect(listAllMounts(info, spec)).toEqual(all);
  expect(info.deferred_mounts).toEqual(deferred);
  expect(all.filter(isEnclosedFolder)).toEqual([folder(0, "/disk/in")]);
  expect(findSourceSandbox(folder(1, "/data").name)).toBe(ID);
});

test("0.3.0 finds each mount without a disk among the folders that it must wait for", () => {
  const successor = aSandbox({
    volumes: [disk],
    mounts: [disk, share],
    deferred_mounts: [folder(1, "/data")],
  });
  const spec = { guest: { folders: [{ path: "/bind" }] } };
  const stored = withServedFolders(successor, spec);
  expect(stored.guest.folders.map(({ path }) => path)).toEqual(["/bind", "/share", "/data"]);
  expect(withoutServedFolders(successor, stored)).toEqual(spec);
  expect(listNeededKeys(successor)).toContain(`${ID}-volume-1`);
});

test.each([
  ["templatecenter.docker.volume-server", 15],
  ["templatecenter.volume-files", 30],
])("the label %s alone makes no temporary guest", (label, idle_timeout_s) => {
  const read = (more: Partial<SandboxInfo>) =>
    convertReleased(aSandbox({ labels: { [label]: "" }, ...more }), {})?.fields.purpose;
  expect(read({})).toBeUndefined();
  expect(read({ delete_when: "stopped", idle_timeout_s })).toBe("volume");
});
