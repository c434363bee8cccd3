// Unpacks the dockerd with which the differential test compares docker-api.
import { join } from "node:path";
import { unpackPackages } from "./unpacked-packages.mjs";

/** Returns the folders with dockerd and the programs that it starts. */
export const unpackDockerd = () =>
  [
    unpackPackages(["docker.io=26.1.5*", "containerd", "tini"], { suite: "trixie" }),
    // Debian 13's runc needs a newer C library than Debian 12 has.
    unpackPackages(["runc"]),
  ].flatMap((dir) => [join(dir, "usr/sbin"), join(dir, "usr/bin")]);
