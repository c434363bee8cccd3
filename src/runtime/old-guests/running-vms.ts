/** What differs in the VMs that an earlier release has started, and that still run. */
import { AppError, type ComponentVersions } from "../../domain/index.ts";

/** The part of a QMP connection that this folder needs. */
export interface Monitor {
  execute(command: string, args?: Record<string, unknown>): Promise<unknown>;
  monitor(command: string): Promise<string>;
}

/** Before 0.3.0, a VM's record had the versions of its snapshot, and not those of its own QEMU. */
export const recordsRunningVersions = ({ extra }: ComponentVersions): boolean =>
  "cpu_features" in extra;

/**
 * Makes QEMU listen for the host on the agent's port. VMs of the first releases do not listen from
 * their start: they have inherited a connection, which ended with its daemon.
 * @param path relative to the VM's folder
 */
export async function listenOnAgentPort(qmp: Monitor, path: string): Promise<void> {
  const addr = { type: "unix", data: { path } };
  await qmp.execute("chardev-change", {
    id: "agent",
    backend: { type: "socket", data: { addr, server: true, wait: false } },
  });
}

/** False for a VM of the first release, whose card is joined to the network without a hub. */
export const canHaveFilter = async (qmp: Monitor): Promise<boolean> =>
  (await qmp.monitor("info network")).includes("card: ");

export const unfilterableError = (): AppError =>
  new AppError(
    "driver_unsupported",
    "the sandbox was started by a release without network rules: start it again",
  );

/** The first filters name no version. Their QEMU listens on the host's ports by itself. */
export const UNNAMED_FILTER_VERSION = 1;

/** A filter disconnects at a command that it does not know. */
export const filterOpensListeners = (version: number | undefined): boolean =>
  version !== UNNAMED_FILTER_VERSION;

/** Why a filter refuses a packet of a QEMU that makes its own sockets, as those up to 0.4.0 do. */
export const QEMU_MAKES_OWN_SOCKETS =
  "its rules need a QEMU that this release has started; pause and resume the sandbox";
