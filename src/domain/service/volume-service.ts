/** Volumes, which outlive their sandboxes. */
import type { CallContext } from "../access/call-context.ts";
import type { CreateVolumeRequest, VolumeInfo, VolumeList } from "../guest/volume.ts";
import type { MovedVolume, MoveRequest } from "../sandbox/move.ts";

export interface VolumeService {
  /** The volumes of all nodes, ordered by name. */
  list(): Promise<VolumeList>;
  /** A volume of any node. @throws AppError volume_not_found */
  get(name: string): Promise<VolumeInfo>;
  /**
   * Creates an empty volume, on this node unless it is drained or the request names another.
   * @throws AppError volume_already_exists, storage_not_writable, driver_unsupported
   */
  create(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Moves a volume of this node that no sandbox has.
   * @throws AppError volume_not_found, and as `SandboxService.move`
   */
  move(name: string, request: MoveRequest, context: CallContext): Promise<MovedVolume>;
  /**
   * Deletes a volume of this node with everything in it.
   * @throws AppError volume_not_found, volume_in_use
   */
  delete(name: string, context: CallContext): Promise<void>;
}
