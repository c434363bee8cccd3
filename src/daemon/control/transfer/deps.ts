/** What sending and receiving files works with. */
import type { CheckpointFiles } from "../../../domain/index.ts";
import type { Compressor, Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";

/** Nodes of 0.5.0 know only zlib. */
export type Compressors = Readonly<Record<"zlib" | "zstd", Compressor>>;

export interface TransferDeps extends NodeDeps<"clock" | "log" | "content"> {
  readonly files: CheckpointFiles;
  /** Absent where files travel uncompressed. */
  readonly compress?: Compressors | undefined;
  readonly space: Pick<Space, "reserve">;
  readonly paceUpload: Swarm["paceUpload"];
}
