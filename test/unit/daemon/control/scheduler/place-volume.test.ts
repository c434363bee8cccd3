import { expect, test } from "vitest";
import { placeVolume } from "../../../../../src/daemon/control/scheduler/place-volume.ts";
import { AppError, type NodeFact, type VolumeInfo } from "../../../../../src/domain/index.ts";

test("a node that has reported a full disk is asked last, and a node with a broken disk never", async () => {
  const disks = {
    self: { mode: "reject" },
    broken: { mode: "delete_only", write_error: "EROFS" },
    full: { mode: "reject" },
    open: { mode: "warn" },
  };
  const all = Object.entries(disks).map(
    ([node_id, storage]) => ({ node_id, storage, healthy: true, driver: "qemu" }) as NodeFact,
  );
  const asked: string[] = [];
  const createOn = async (node_id: string) => {
    asked.push(node_id);
    if (node_id !== "full") throw new AppError("storage_not_writable");
    return { node_id } as VolumeInfo;
  };
  const deps = { nodes: { self: "self", all: () => all }, createOn };
  const volume = await placeVolume(deps as never, { name: "data" }, {} as never);
  expect(volume.node_id).toBe("full");
  expect(asked).toEqual(["self", "open", "full"]);
});
