import { expect, it } from "vitest";
import { agentVersion } from "../../../../src/runtime/guest/guest-agent.ts";
import {
  listFlatSnapshotFiles,
  upgradeAssetsRecord,
  upgradeSnapshotRecord,
  upgradeVmOrigin,
  withIgnoredOptions,
} from "../../../../src/runtime/old-guests/index.ts";
import { aSandbox } from "../../../support/fake-http-service.ts";

it("a record gets the fields that it lacks, and keeps those that it has", () => {
  expect(upgradeSnapshotRecord({ sizes: {} })).toEqual({
    cpu: "max",
    volume_drives: [],
    sizes: {},
  });
  expect(upgradeVmOrigin({})).toEqual({ cpu: "max", volumeDrives: [] });
  expect(upgradeAssetsRecord({})).toEqual({ min_memory_mib: 128, takes_subnet: false });
  const snapshot = { cpu: "Haswell-v4", volume_drives: ["vdb"], sizes: { memory: 1 } };
  const origin = { cpu: "Haswell-v4", volumeDrives: ["vdb"] };
  const assets = { min_memory_mib: 256, takes_subnet: true };
  expect(upgradeSnapshotRecord(snapshot)).toEqual(snapshot);
  expect(upgradeVmOrigin(origin)).toEqual(origin);
  expect(upgradeAssetsRecord(assets)).toEqual(assets);
});

it("the marks for 0.3.0 are no files of a snapshot", () => {
  const marks = { "volumes-need-release-0.4.0": 0, "guest-subnet-needs-release-0.4.0": 0 };
  expect(upgradeSnapshotRecord({ sizes: { ...marks, state: 7 } })).toHaveProperty("sizes", {
    state: 7,
  });
});

it("only the snapshots of formats 1 and 2 have a flat disk", () => {
  const sizes = { "memory.layer": 1, "disk.qcow2": 2 };
  const list = (format: number) => listFlatSnapshotFiles({ format, sizes }, ["memory", "state"]);
  expect(list(1)).toEqual(["memory", "state", "disk.qcow2"]);
  expect(list(2)).toEqual(["memory.layer", "disk.qcow2"]);
  expect(list(3)).toBeUndefined();
});

it("a start warns about the options that the agent of the node's guest files ignores", () => {
  const warn = (guest: object, version = "1.2.0+4619582a") =>
    withIgnoredOptions(aSandbox(), { template_id: "box", guest }, version).warning;
  expect(warn({ container: {} })).toMatch(/count as local.*guest install/);
  expect(warn({ log_bytes: 2 ** 20, hostname: "box" })).toBeUndefined();
  expect(warn({ container: {} }, agentVersion())).toBeUndefined();
});
