/** FUSE requests as a guest's kernel writes them. */
import { OPCODE, pack } from "../../src/client/folders/fuse-messages.ts";

export type Field = number | bigint | string;
let lastUnique = 0n;

export function fuseRequest(opcode: keyof typeof OPCODE, node: bigint, ...fields: Field[]): Buffer {
  const body = Buffer.concat(
    fields.map((one) => (typeof one === "string" ? Buffer.from(`${one}\0`, "latin1") : pack(one))),
  );
  return Buffer.concat([
    pack(40 + body.length, OPCODE[opcode], (lastUnique += 2n), node, 0n, 0n),
    body,
  ]);
}

export const createFields = (name: string, mode = 0o644): Field[] => [2, mode, 0n, name];
export const writeFields = (handle: bigint, text: string): Field[] => [
  handle,
  0n,
  0n,
  0n,
  0n,
  text,
];
export const readFields = (handle: bigint): Field[] => [handle, 0n, 4_096];
/** @param what 1 sets the mode, 8 the size, and 48 both times */
export const setFields = (what: number, mode = 0o4777): Field[] => [
  what,
  0,
  0n,
  0n,
  0n,
  0n,
  0n,
  0n,
  0,
  0,
  0,
  mode,
  0,
  0,
  0,
  0,
];
