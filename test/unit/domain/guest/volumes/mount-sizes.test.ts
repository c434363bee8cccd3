import { expect, test } from "vitest";
import { type MountRequest, chooseMountBytes } from "../../../../../src/domain/index.ts";

const MIB = 1024 ** 2;
const named = { name: "data", path: "/data", create: {} };
const anonymous = { ...named, anonymous: true };
const sized = { ...named, create: { size_bytes: 512 * MIB } };

test.each<[number, number[], MountRequest[]]>([
  [Infinity, [10_240, 10_240], [named, anonymous]],
  [12_288, [3_072, 1_536], [named, anonymous]],
  [1_024, [512, 128], [sized, anonymous]],
  [-1, [16], [anonymous]],
])("with a free quota of %d MiB, new volumes get %j MiB", (freeMib, sizes, mounts) => {
  expect(mounts.map((mount) => chooseMountBytes(mount, mounts, freeMib * MIB) / MIB)).toEqual(
    sizes,
  );
});
