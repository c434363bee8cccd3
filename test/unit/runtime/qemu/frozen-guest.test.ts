import { describe, expect, test } from "vitest";
import { joinStates } from "../../../../src/runtime/qemu/memory/device-state.ts";
import { groupRuns } from "../../../../src/runtime/qemu/memory/monitor-memory.ts";
import { parseMaps } from "../../../../src/runtime/qemu/process/process-maps.ts";
import { locateMemory } from "../../../../src/runtime/qemu/memory/written-pages.ts";

const number = (value: number, bytes: 1 | 4 | 8): Buffer => {
  const out = Buffer.alloc(bytes);
  if (bytes === 8) out.writeBigUInt64BE(BigInt(value));
  else if (bytes === 4) out.writeUInt32BE(value);
  else out.writeUInt8(value);
  return out;
};
const name = (text: string) => Buffer.concat([number(text.length, 1), Buffer.from(text)]);
const head = Buffer.concat([Buffer.from("QEVM"), number(3, 4)]);
const footer = Buffer.concat([number(0x7e, 1), number(2, 4)]);
const end = number(0x10, 8);

/** A state as QEMU writes it for a machine with its memory in a file and two pages of firmware. */
const origin = Buffer.concat([
  head,
  Buffer.from("\x07configuration"),
  ...[number(1, 1), number(2, 4), name("ram"), number(0, 4), number(4, 4)],
  ...[number(2 ** 32 + 8_192 + 4, 8), name("ram0"), number(2 ** 32, 8), number(0, 8)],
  ...[name("bios"), number(8_192, 8), number(0xff00, 8)],
  ...[end, footer],
  ...[number(2, 1), number(2, 4)],
  ...[number(0x08, 8), name("bios"), Buffer.alloc(4_096, 0x7e)],
  ...[number(4_096 + 0x22, 8), number(0, 1)],
  ...[end, footer],
  ...[number(3, 1), number(2, 4), end, footer],
]);
const devices = Buffer.from("\x04devices as they were\0");

describe("a state joined from two", () => {
  test("has the memory sections of the first and the devices of the second", () => {
    const first = Buffer.concat([origin, devices]);
    const joined = joinStates(first, Buffer.concat([head, Buffer.from("now")]));
    expect(joined.equals(Buffer.concat([origin, Buffer.from("now\x06\0\0\0\0")]))).toBe(true);
    // A joined state can be the first part of the next one.
    const again = joinStates(joined, Buffer.concat([head, Buffer.from("later")]));
    expect(again.equals(Buffer.concat([origin, Buffer.from("later\x06\0\0\0\0")]))).toBe(true);
  });

  test("is refused when a part is truncated or has another format", () => {
    const now = Buffer.concat([head, devices]);
    for (const length of [4, 20, 60, 100, 3_000, origin.length - 3]) {
      expect(() => joinStates(origin.subarray(0, length), now), `${length}`).toThrow();
    }
    const other = Buffer.concat([Buffer.from("QEVM"), number(4, 4), devices]);
    expect(() => joinStates(origin, other)).toThrow("differ");
  });
});

describe("the mappings of a guest's memory", () => {
  const lines = [
    "55d0c0000000-55d0c0001000 r--p 00000000 fd:00 1234 /usr/bin/qemu",
    "7f0000000000-7f0000200000 rw-p 00000000 fe:00 1234 /data/with blanks/memory.base (deleted)",
    "7f0000200000-7f0000201000 rw-p 00005000 fe:00 99   /data/with blanks/memory.pack-0a",
    "7f0000201000-7f0000400000 rw-p 00201000 fe:00 1234 /data/with blanks/memory.base",
    "7f0001000000-7f0001200000 rw-s 00000000 fe:00 1234 /data/with blanks/memory.base",
    "7f0002000000-7f0002001000 rw-p 00000000 00:00 0 ",
  ];
  const maps = parseMaps(lines.join("\n"));

  test("are the private mappings of the base and the packs", () => {
    expect(locateMemory(maps, 1234n, [99n], 0x40_0000)).toEqual({
      address: 0x7f00_0000_0000,
      bytes: 0x40_0000,
      layerBytes: 0x1000,
    });
  });

  test("are refused with another base, an unknown pack or a shifted part", () => {
    const shifted = parseMaps(lines.join("\n").replace("rw-p 00201000", "rw-p 00202000"));
    expect(() => locateMemory(maps, 5n, [99n], 0x40_0000)).toThrow("not mapped");
    expect(() => locateMemory(maps, 1234n, [], 0x40_0000)).toThrow("not mapped");
    expect(() => locateMemory(shifted, 1234n, [99n], 0x40_0000)).toThrow("not mapped");
  });
});

describe("the pages that QEMU saves by one command", () => {
  const run = (page: number, count: number) => ({ page, count });

  test("lie close to each other, on one side of the devices", () => {
    const runs = [run(0, 1), run(2, 1), run(256, 1)];
    expect(groupRuns(runs, 2 ** 18)).toEqual([run(0, 3), run(256, 1)]);
    expect(groupRuns([run(1, 3)], 2)).toEqual([run(1, 1), run(2, 2)]);
  });
});
