import { expect, it } from "vitest";
import {
  type Ask,
  OPCODE,
  findParent,
} from "../../../../../src/daemon/control/mounts/volume-paths.ts";

const [TOP, FILE] = [2n, 1_000_000n];

/** Each entry is named by its node. `TOP` has the folders, and the last folder has the file. */
function serveFolders(count: number) {
  const last = TOP + BigInt(count);
  const listed: bigint[] = [];
  const toEntry = (node: bigint) => {
    const entry = Buffer.alloc(160);
    entry.writeBigUInt64LE(node, entry.writeBigUInt64LE(node, 128));
    entry.writeUInt32LE(entry.write(String(node), 152), 144);
    entry.writeUInt32LE(node === FILE ? 8 : 4, 148);
    return entry;
  };
  const ask: Ask = async (opcode, node, body) => {
    if (opcode === OPCODE.lookup) {
      const found = Buffer.alloc(128);
      found.writeBigUInt64LE(BigInt(body.toString().slice(0, -1)));
      return found;
    }
    const after = body.readBigUInt64LE(8);
    if (after === 0n) listed.push(node);
    if (node === TOP && after < last) return toEntry((after || TOP) + 1n);
    return node === last && after === 0n ? toEntry(FILE) : Buffer.alloc(0);
  };
  return { ask, last, listed };
}

it("finds a file behind thousands of folders", async () => {
  const { ask, last } = serveFolders(6_000);
  expect(await findParent(ask, FILE, TOP, [])).toBe(last);
});

it("lists the hinted folders first, and finds no node that is elsewhere", async () => {
  const { ask, last, listed } = serveFolders(3);
  expect(await findParent(ask, FILE, TOP, [last])).toBe(last);
  expect(listed).toEqual([last]);
  expect(await findParent(ask, FILE + 1n, TOP, [last])).toBeUndefined();
});
