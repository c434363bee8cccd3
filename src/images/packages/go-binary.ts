/** Reads the modules that the Go linker writes into each program (Go 1.18 and later). */
import type { InstalledPackage } from "../../domain/core.ts";
import { toPackage } from "./databases.ts";

/** Reads a part of the program. */
export type ReadPart = (start: number, length: number) => Promise<Buffer>;

const ELF = Buffer.from("\x7fELF\x02\x01", "latin1");
const SECTION_BYTES = 64;
const MAX_SECTIONS = 1_024;
const MAGIC = Buffer.from("\xff Go buildinf:", "latin1");
const HEADER_BYTES = 32;
const INLINE = 2;
const MAX_BYTES = 4 * 1024 * 1024;
/** Go frames the list with marks of this length, so that tools find it in a running program. */
const FRAME = 16;

/** Returns nothing for files that are not Go programs. */
export async function readGoModules(read: ReadPart): Promise<InstalledPackage[]> {
  const info = await readSection(read, ".go.buildinfo");
  if (info === undefined || !info.subarray(0, MAGIC.length).equals(MAGIC)) return [];
  if (((info[15] ?? 0) & INLINE) === 0) return [];
  const [compiler, next] = text(info, HEADER_BYTES);
  const [framed] = text(info, next);
  const modules = framed.subarray(FRAME, -FRAME).toString("utf8");
  return [
    ...toPackage("golang", "stdlib", /^go(\d[\w.]*)/.exec(compiler.toString("latin1"))?.[1]),
    ...parseModules(modules),
  ];
}

async function readSection(read: ReadPart, wanted: string): Promise<Buffer | undefined> {
  const head = await read(0, 64);
  if (head.length < 64 || !head.subarray(0, ELF.length).equals(ELF)) return undefined;
  const start = Number(head.readBigUInt64LE(40));
  const count = Math.min(head.readUInt16LE(60), MAX_SECTIONS);
  const table = await read(start, count * SECTION_BYTES);
  const at = (index: number) => {
    const entry = table.subarray(index * SECTION_BYTES, (index + 1) * SECTION_BYTES);
    if (entry.length < SECTION_BYTES) return undefined;
    const offset = Number(entry.readBigUInt64LE(24));
    const size = Math.min(Number(entry.readBigUInt64LE(32)), MAX_BYTES);
    return { name: entry.readUInt32LE(0), offset, size };
  };
  const names = at(head.readUInt16LE(62));
  if (names === undefined) return undefined;
  const strings = await read(names.offset, names.size);
  for (let index = 0; index < count; index++) {
    const section = at(index);
    if (section === undefined) continue;
    const name = strings.subarray(section.name, section.name + wanted.length + 1);
    if (name.toString("latin1") !== `${wanted}\0`) continue;
    return read(section.offset, section.size);
  }
  return undefined;
}

/** Reads bytes that are prefixed with their length as a varint, and returns their end too. */
function text(bytes: Buffer, start: number): [Buffer, number] {
  let length = 0;
  let at = start;
  for (let factor = 1; at < bytes.length && factor < 2 ** 35; factor *= 128) {
    const byte = bytes[at++] ?? 0;
    length += (byte & 0x7f) * factor;
    if (byte < 0x80) break;
  }
  return [bytes.subarray(at, at + length), at + length];
}

/** Lines of `mod`, `dep` and `=>`, which replaces the line before it. */
function parseModules(modules: string): InstalledPackage[] {
  const found: InstalledPackage[][] = [];
  for (const line of modules.split("\n")) {
    const [kind, name, version] = line.split("\t");
    if (kind === "=>") found.pop();
    else if (kind !== "mod" && kind !== "dep") continue;
    found.push(toPackage("golang", name, version || "(devel)"));
  }
  return found.flat();
}
