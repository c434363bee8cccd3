/** Changes a volume with FUSE requests of the daemon's own, on a connection without a mount. */
import { constants } from "node:os";
import { AppError, type GuestConnection } from "../../../domain/index.ts";
import { createMessageSplitter } from "../../../system/frame-splitter.ts";
import { type Ask, FuseError, type Place, packName } from "./volume-paths.ts";

const REQUEST = { bytes: 40, idAt: 8, nodeAt: 16 };
const RESPONSE = { bytes: 16, errorAt: 4, maxBytes: 65_536 };
const RENAME2 = { opcode: 45, bytes: 16, noReplace: 1 };
/** `changes` selects the mode, the user and the group. */
const SETATTR = { opcode: 4, bytes: 88, changes: 7, modeAt: 68, uidAt: 76, gidAt: 80 };

/** The function takes one request at a time. It also throws AppError sandbox_unavailable. */
export function toAsk(connection: GuestConnection): Ask {
  const responses = (async function* () {
    const reader = createMessageSplitter({ min: RESPONSE.bytes, max: RESPONSE.maxBytes });
    for await (const bytes of connection.output()) yield* reader.read(bytes);
  })();
  let lastId = 0n;
  return async (opcode, node, body) => {
    const request = Buffer.concat([Buffer.alloc(REQUEST.bytes), body]);
    request.writeUInt32LE(opcode, request.writeUInt32LE(request.length));
    request.writeBigUInt64LE(++lastId, REQUEST.idAt);
    request.writeBigUInt64LE(node, REQUEST.nodeAt);
    await connection.write(request);
    const next = await responses.next();
    if (next.done === true)
      throw new AppError("sandbox_unavailable", "the guest with the volume's disk has ended");
    const response = Buffer.from(next.value);
    const errno = -response.readInt32LE(RESPONSE.errorAt);
    if (errno !== 0) throw new FuseError(errno);
    return response.subarray(RESPONSE.bytes);
  };
}

/** Leaves the entry where it is if the new name exists. @throws FuseError */
export async function moveUnlessTaken(ask: Ask, from: Place, to: Place): Promise<void> {
  const head = Buffer.alloc(RENAME2.bytes);
  head.writeUInt32LE(RENAME2.noReplace, head.writeBigUInt64LE(to.parent));
  const body = Buffer.concat([head, packName(from.name), packName(to.name)]);
  await ask(RENAME2.opcode, from.parent, body).catch((error: unknown) => {
    if (!(error instanceof FuseError) || error.errno !== constants.errno.EEXIST) throw error;
  });
}

/** @throws FuseError */
export async function setAccess(
  ask: Ask,
  node: bigint,
  { mode, uid, gid }: { readonly mode: number; readonly uid: number; readonly gid: number },
): Promise<void> {
  const body = Buffer.alloc(SETATTR.bytes);
  body.writeUInt32LE(SETATTR.changes);
  body.writeUInt32LE(mode, SETATTR.modeAt);
  body.writeUInt32LE(uid, SETATTR.uidAt);
  body.writeUInt32LE(gid, SETATTR.gidAt);
  await ask(SETATTR.opcode, node, body);
}
