/** Changes what a restored guest has of its machine: processors, memory, and the image's disk. */
import { constants } from "node:os";
import { AppError } from "../../domain/index.ts";
import { errnoText } from "../../system/errno-text.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { REQUEST } from "./frames.ts";
import { workOn } from "./file-work.ts";
import { AGENT_CANNOT_RESIZE } from "../old-guests/index.ts";

const { EBUSY, ENODEV, ENOSYS } = constants.errno;

/** The block at 4 GiB, which is offline in the base snapshots of both architectures. */
const OFFLINE_BLOCK = "/sys/devices/system/memory/memory32";

const REASONS: Readonly<Record<number, string>> = {
  [EBUSY]: "its kernel cannot give up that much memory",
  [ENODEV]: "its kernel cannot change processors or memory while it runs",
  [ENOSYS]: AGENT_CANNOT_RESIZE,
};

/**
 * @param memoryBlocks how many blocks are to be online; 0 leaves the memory as it is
 * @returns why the guest has refused, or undefined
 */
export async function setGuestSize(
  connection: AgentConnection,
  cpus: number,
  memoryBlocks: number,
): Promise<string | undefined> {
  const { error } = await workOn(connection, "z", "", { rest: [cpus, memoryBlocks] });
  return error === 0 ? undefined : (REASONS[error] ?? `its kernel reports: ${errnoText(error)}`);
}

/**
 * Makes the guest of a base snapshot mount the disk that it was restored with, as its root.
 * @throws AppError restore_failed
 */
export async function enterImage(connection: AgentConnection): Promise<void> {
  const { error } = (await connection.open(REQUEST.enterRoot).collect()).end;
  if (error === 0) return;
  throw new AppError("restore_failed", `the root filesystem does not mount: ${errnoText(error)}`);
}

/** Lets the guest of a base snapshot take the steps of a start on a disk that it gives up again. */
export async function tryScratchDisk(connection: AgentConnection): Promise<void> {
  const { error } = await workOn(connection, "t", "");
  if (error === 0 || error === ENOSYS) return;
  throw new AppError("restore_failed", `the scratch disk does not mount: ${errnoText(error)}`);
}

/** @throws AppError size_unavailable when the guest's kernel has not found its offline memory */
export async function assertOfflineMemory(connection: AgentConnection): Promise<void> {
  if ((await workOn(connection, "e", OFFLINE_BLOCK)).error === 0) return;
  const options = "ACPI_TABLE_UPGRADE and ACPI_HOTPLUG_MEMORY";
  throw new AppError("size_unavailable", `the kernel of this node's guests lacks ${options}`);
}
