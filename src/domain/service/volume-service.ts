/** The queries and commands about volumes. */
import type { CallContext } from "../access/call-context.ts";
import type { CreateVolumeRequest, VolumeInfo, VolumeList } from "../guest/volume.ts";

export interface VolumeQueries {
  /** Those of all nodes, ordered by name. */
  listVolumes(): Promise<VolumeList>;
  /** A volume of any node. @throws AppError volume_not_found */
  volume(name: string): Promise<VolumeInfo>;
}

export interface VolumeCommands {
  /**
   * Creates an empty volume on this node.
   * @throws AppError volume_already_exists, storage_not_writable, driver_unsupported
   */
  createVolume(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo>;
  /**
   * Deletes a volume of this node with everything in it.
   * @throws AppError volume_not_found, volume_in_use
   */
  deleteVolume(name: string, context: CallContext): Promise<void>;
}
