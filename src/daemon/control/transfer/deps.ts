/** What sending and receiving files works with. */
import type { CheckpointFiles } from "../../../domain/index.ts";
import type { Compressor, Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";

export interface TransferDeps extends NodeDeps<"clock" | "log" | "content"> {
  readonly files: CheckpointFiles;
  /** Absent where files travel uncompressed. */
  readonly compress?: Compressor | undefined;
  readonly space: Pick<Space, "reserve">;
  readonly paceUpload: Swarm["paceUpload"];
}
