/** Serves /dev/null as an empty file that discards what is written, without touching the device. */
import { constants } from "node:fs";
import { type FuseRequest, OPCODE, errnoError, pack, packAttributes } from "./fuse-messages.ts";
import { DIRECT_IO } from "./open-files.ts";

/** Asks the agent to cover the file with the guest's own device. */
const NULL_INODE = 3n;
const OWNERSHIP = { uid: 0, gid: 0, mode: constants.S_IFREG | 0o666 };

/** Returns the parts of the response. */
export function respondAsNull(request: FuseRequest): Buffer[] {
  switch (request.opcode) {
    case OPCODE.getattr:
    case OPCODE.setattr:
      return [pack(30n, 0n), packAttributes(NULL_INODE, OWNERSHIP)];
    case OPCODE.open:
      return [pack(0n, DIRECT_IO, 0)];
    case OPCODE.write:
      return [pack(request.skip(16).u32(), 0)];
    case OPCODE.statfs:
      return [pack(0n, 0n, 0n, 0n, 0n, 4_096, 255, 4_096n, 0n, 0n, 0n)];
    case OPCODE.read:
    case OPCODE.release:
      return [];
    default:
      throw errnoError("ENOSYS");
  }
}
