/**
 * A saved state has the guest's firmware, but QEMU loads it only into a firmware of equal size, and
 * that size changes with the host's packages. So each restore gets an empty file of the saved size.
 */
import { open, type FileHandle } from "node:fs/promises";

/** The state begins with a list of the blocks of memory, each with its name and its length. */
const LIST_BYTES = 4_096;
const BLOCK_NAME = "\x07pc.bios";
const MAX_FIRMWARE_BYTES = 16 * 1024 ** 2;

/** @returns false if the state names no firmware; the load then reports what is wrong */
export async function writeFirmware(state: FileHandle, path: string): Promise<boolean> {
  // With a position, so that QEMU still reads the descriptor from its start.
  const { buffer } = await state.read(Buffer.alloc(LIST_BYTES + 8), 0, LIST_BYTES, 0);
  const at = buffer.indexOf(BLOCK_NAME);
  const bytes = at < 0 ? 0 : Number(buffer.readBigUInt64BE(at + BLOCK_NAME.length));
  if (bytes === 0 || bytes > MAX_FIRMWARE_BYTES) return false;
  const file = await open(path, "w", 0o600);
  await file.truncate(bytes).finally(() => file.close());
  return true;
}
