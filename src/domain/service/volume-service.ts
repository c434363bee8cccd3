/** Volumes, which outlive their sandboxes. */
import type { CallContext } from "../access/call-context.ts";
import type {
  CreateVolumeRequest,
  CreateVolumeSnapshotRequest,
  ResizeVolumeRequest,
  RollbackVolumeRequest,
  VolumeCopiesRequest,
  VolumeInfo,
  VolumeList,
  VolumeSnapshot,
} from "../guest/volumes/volume.ts";
import type { RecoverRequest } from "../sandbox/durable.ts";
import type { MovedVolume, MoveRequest } from "../sandbox/move.ts";

export interface VolumeService {
  /** The volumes of all nodes, ordered by name. @param project only those of this project */
  list(project?: string): Promise<VolumeList>;
  /** A volume of any node. @throws AppError volume_not_found */
  get(name: string): Promise<VolumeInfo>;
  /**
   * Creates a volume, on this node unless it is drained or the request names another.
   * @throws AppError volume_already_exists, storage_not_writable, driver_unsupported
   */
  create(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Moves a volume of this node that no sandbox has.
   * @throws AppError volume_not_found, and as `SandboxService.move`
   */
  move(name: string, request: MoveRequest, context: CallContext): Promise<MovedVolume>;
  /**
   * Grows a volume of this node, also while sandboxes have it. This and the next three methods
   * throw volume_not_found, volume_busy and move_in_progress.
   * @throws AppError invalid_request for a smaller size, quota_exceeded, storage_not_writable
   */
  resize(name: string, request: ResizeVolumeRequest, context: CallContext): Promise<VolumeInfo>;
  /** @throws AppError volume_already_exists, quota_exceeded, disk_space_low, snapshot_failed */
  createSnapshot(
    name: string,
    request: CreateVolumeSnapshotRequest,
    context: CallContext,
  ): Promise<VolumeSnapshot>;
  /** @throws AppError snapshot_not_found */
  deleteSnapshot(name: string, snapshot: string, context: CallContext): Promise<void>;
  /**
   * Gives the volume the files of a snapshot. Its size and its snapshots stay.
   * @throws AppError snapshot_not_found, volume_in_use, disk_space_low
   */
  rollback(name: string, request: RollbackVolumeRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Sets the number of nodes that hold a volume of this node. Resolves when another one has the
   * volume as it is now.
   * @throws AppError volume_not_found, volume_busy, not_clustered, not_durable, no_quorum
   */
  setCopies(name: string, request: VolumeCopiesRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Gives a volume of a lost node to another node, as of its last copy.
   * @throws AppError volume_not_found, wrong_status, peer_unreachable, no_quorum
   */
  recover(name: string, request: RecoverRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Deletes a volume of this node with everything in it, and its snapshots.
   * @param options.force deletes even if a stopped sandbox names the volume in `volumes`
   * @param options.ifUnused refuses also if the volume's node is down, so that its use is unknown
   * @throws AppError volume_not_found, volume_in_use
   */
  delete(
    name: string,
    context: CallContext,
    options?: { readonly force?: boolean | undefined; readonly ifUnused?: boolean | undefined },
  ): Promise<void>;
}
