// The packages with which a test runs cloud-init in hosts that have no internet.
import { unpackPackages } from "./unpacked-packages.mjs";

/** Installing this package would enable its services, which then look for metadata services. */
export const unpackCloudInit = () => unpackPackages(["cloud-init"], { withDependencies: true });

/** Returns a folder with the archives from which `guest install` takes its kernel. */
export function downloadKernelPackages() {
  const architecture = process.arch === "arm64" ? "arm64" : "amd64";
  const kernel = `linux-image-cloud-${architecture}|linux-image-virtual`;
  return unpackPackages([kernel], { withDependencies: true, keepsArchives: true });
}
