/** Builds images for tests with the code that the demo uses. */
export {
  assembleOciLayout,
  sha256Digest,
  makeTar,
  ociArchitecture,
  writeImage,
  writeIndex,
} from "../../scripts/lib/oci-layout.mjs";
export type {
  Descriptor,
  Image,
  Layer,
  LayerEntry,
  WrittenImage,
} from "../../scripts/lib/oci-layout.mjs";
