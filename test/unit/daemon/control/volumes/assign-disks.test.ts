import { expect, it } from "vitest";
import { assignDisks } from "../../../../../src/daemon/control/volumes/assign-disks.ts";
import type { SandboxInfo } from "../../../../../src/domain/index.ts";

const volumes = {
  has: (key: string) => key !== "remote",
  get: (key: string) => (key !== "remote" ? ({} as never) : undefined),
  imagePath: (key: string) => `/${key}.ext4`,
  assertNotHeld: () => undefined,
};
const data = { name: "data", path: "/data" };

const toSandbox = (fields: Partial<SandboxInfo>): SandboxInfo => ({
  sandbox_id: "box",
  template_id: "web",
  node_id: "a",
  status: "RUNNING",
  ports: {},
  labels: {},
  timings: {},
  created_at: "",
  ...fields,
});
const assign = (own: Partial<SandboxInfo>, ...others: Partial<SandboxInfo>[]) =>
  assignDisks(toSandbox(own), volumes, others.map(toSandbox));

it.each([
  [{ status: "STARTING" }, undefined],
  [{ status: "RUNNING" }, undefined],
  [{ status: "PAUSED" }, undefined],
  [{ status: "STOPPED" }, [data]],
  [{ project: "other" }, [data]],
] as const)("assigns a disk whose last user has %j as %j", (other, assigned) => {
  expect(assign({ mounts: [data] }, { ...other, volumes: [data] }).assigned).toEqual(assigned);
});

it("assigns no disk of another node, and no disk that the sandbox only reads", () => {
  expect(
    assign({
      mounts: [
        { ...data, read_only: true },
        { name: "remote", path: "/far" },
      ],
    }).disks,
  ).toEqual([]);
});

it("gives a volume at two paths one writable disk", () => {
  expect(
    assign({ mounts: [{ ...data, path: "/view", read_only: true }, data] }).disks,
  ).toMatchObject([
    { mountPath: "/data", readOnly: false, mounts: [{ readOnly: true }, { readOnly: false }] },
  ]);
});

it("fills a volume only before the command's first start", () => {
  const fills = (main: SandboxInfo["main"]) =>
    assign({ main, mounts: [{ ...data, fill: true }] }).disks[0]?.mounts?.[0]?.fill;
  expect(fills({ pending: true })).toBe(true);
  expect(fills({ pending: true, started_at: "2026-01-01T00:00:00Z" })).toBe(false);
});

it("refuses the sole use of a volume that is served to a running sandbox", () => {
  expect(() => assign({ volumes: [data] }, { mounts: [data] })).toThrow("share the volume data");
  expect(assign({ volumes: [data] }, { mounts: [data], status: "STOPPED" }).assigned).toEqual([
    data,
  ]);
});
