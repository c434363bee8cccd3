/** What conversions of an image have in common, whether they write a file or packs. */
import type {
  ArtifactRecord,
  ResolvedImage,
  RootfsBuildOptions,
  RootfsBuildProgress,
  RootfsBuildResult,
  Waiter,
} from "../../../domain/index.ts";
import type { Reservation } from "../disk/space.ts";

type Parts = NonNullable<ArtifactRecord["parts"]>;

/** An artifact that is ready to be stored, with its encoded list of packages. */
interface Described {
  readonly artifact: ArtifactRecord;
  readonly packages: Uint8Array | undefined;
}

export interface Conversion extends RootfsBuildOptions {
  readonly signal: AbortSignal;
  /** The BUILDING record. */
  readonly claimed: ArtifactRecord;
  readonly project: string | undefined;
  readonly image: ResolvedImage;
  readonly waiter?: Waiter | undefined;
  readonly onLog: (message: string) => void;
  readonly describe: (result: RootfsBuildResult, parts?: Parts) => Promise<Described>;
}

/** Returns a receiver of a build's progress that also shrinks the reservation. */
export function trackWrites(reservation: Reservation, { onProgress }: Conversion) {
  let written = 0;
  return (progress: RootfsBuildProgress): void => {
    reservation.wrote(progress.writtenBytes - written);
    written = progress.writtenBytes;
    onProgress?.(progress);
  };
}
