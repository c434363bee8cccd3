/** Volumes of the service that tests of the HTTP layer use. */
import type { CallContext, VolumeInfo, VolumeService } from "../../src/domain/index.ts";

const volume: VolumeInfo = {
  name: "data",
  node_id: "node-a",
  size_bytes: 2 ** 30,
  used_bytes: 4_096,
  created_at: "2026-01-01T00:00:00.000Z",
  used_by: [],
};

export const FAKE_MOVE = {
  from_node_id: "node-a",
  sent_bytes: 4_096,
  final_bytes: 1_024,
  stopped_ms: 120,
  total_ms: 300,
};

export const fakeVolumes = (
  enter: (name: string, input: unknown, context: CallContext) => void,
): VolumeService => ({
  list: () => Promise.resolve({ items: [volume] }),
  get: (name) => Promise.resolve({ ...volume, name }),
  async create(request, context) {
    enter("createVolume", request, context);
    return { ...volume, name: request.name };
  },
  async move(name, request, context) {
    enter("moveVolume", { name, ...request }, context);
    return { ...FAKE_MOVE, volume: { ...volume, name, node_id: request.node ?? "node-b" } };
  },
  async resize(name, request, context) {
    enter("resizeVolume", { name, ...request }, context);
    return { ...volume, name, ...request };
  },
  async createSnapshot(name, request, context) {
    enter("createVolumeSnapshot", { volume: name, ...request }, context);
    const { size_bytes, used_bytes, created_at } = volume;
    return { name: request.name ?? "snapshot-1", size_bytes, used_bytes, created_at };
  },
  async deleteSnapshot(name, snapshot, context) {
    enter("deleteVolumeSnapshot", { name, snapshot }, context);
  },
  async rollback(name, request, context) {
    enter("rollbackVolume", { name, ...request }, context);
    return { ...volume, name };
  },
  async setCopies(name, request, context) {
    enter("setVolumeCopies", { name, ...request }, context);
    return { ...volume, name, ...request };
  },
  async recover(name, request, context) {
    enter("recoverVolume", { name, ...request }, context);
    return { ...volume, name };
  },
  async delete(name, context) {
    enter("deleteVolume", name, context);
  },
});
