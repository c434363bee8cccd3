/** Says how to get QEMU and busybox on this host's distribution. */
import { readFile } from "node:fs/promises";
import { CONTAINER_ADVICE, describeArchitecture } from "../domain/index.ts";

/** Blank if the host has no such file. */
export const readOsRelease = (): Promise<string> =>
  readFile("/etc/os-release", "utf8").catch(() => "");

/** @param ids alternatives, as in a regular expression */
const isLike = (osRelease: string, ids: string): boolean =>
  new RegExp(`^ID(_LIKE)?=.*\\b(${ids})\\b`, "m").test(osRelease);

/** RHEL builds its QEMU without our machine types. These distributions also count as like Fedora. */
const WITHOUT_QEMU = "rhel|centos|ol|amzn";
const NO_PACKAGE = `the RHEL family and Amazon Linux come without a suitable QEMU, so ${CONTAINER_ADVICE}`;

export function adviseOnQemu(osRelease: string, architecture: string): string {
  if (isLike(osRelease, WITHOUT_QEMU)) return NO_PACKAGE;
  const { qemuPackages } = describeArchitecture(architecture);
  if (isLike(osRelease, "fedora")) return `install ${qemuPackages.fedora}`;
  return `install ${isLike(osRelease, "arch|archarm") ? qemuPackages.arch : qemuPackages.debian}`;
}

export function adviseOnBusybox(osRelease: string): string {
  if (isLike(osRelease, WITHOUT_QEMU)) return CONTAINER_ADVICE;
  return `install the package ${isLike(osRelease, "fedora|arch|archarm") ? "busybox" : "busybox-static"}`;
}
