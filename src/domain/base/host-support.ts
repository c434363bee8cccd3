/** Which hosts can run guests. */

export const CONTAINER_ADVICE = "run templatecenter in a container (docs/operate/container.md)";

/** Earlier releases lack the network backend `stream`, and the query for a device's queues. */
const OLDEST_QEMU = "7.2";

/** The `reason` of an error. */
export const OLD_QEMU = "old_qemu";

export const isOlderQemu = (version: string): boolean =>
  version.localeCompare(OLDEST_QEMU, "en", { numeric: true }) < 0;

export const describeOldQemu = (program: string, version: string): string =>
  `${program} has the version ${version}, and guests need ${OLDEST_QEMU} or newer, as in Debian 12 and Ubuntu 24.04: upgrade the host, or ${CONTAINER_ADVICE}`;
