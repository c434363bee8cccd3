/** Writes a flattened device tree (Devicetree specification 0.4, chapter 5). */

const TOKEN = { beginNode: 1, endNode: 2, property: 3, end: 9 } as const;
const MAGIC = 0xd00dfeed;
const VERSIONS = [17, 16];
const HEADER_BYTES = 40;
const NO_RESERVATIONS = Buffer.alloc(16);

function toCells(...values: readonly number[]): Buffer {
  const cells = Buffer.alloc(4 * values.length);
  for (const [index, value] of values.entries()) cells.writeUInt32BE(value, 4 * index);
  return cells;
}

/** Makes a tree whose only node is `chosen`, with values of 32 bits. */
export function makeDeviceTree(chosen: Readonly<Record<string, number>>): Buffer {
  let names = "";
  const encode = (properties: typeof chosen) =>
    Object.entries(properties).map(([name, value]) => {
      const cells = toCells(TOKEN.property, 4, names.length, value);
      names += `${name}\0`;
      return cells;
    });
  const nodes = Buffer.concat([
    ...[toCells(TOKEN.beginNode, 0), ...encode({ "#address-cells": 2, "#size-cells": 2 })],
    ...[toCells(TOKEN.beginNode), Buffer.from("chosen\0\0"), ...encode(chosen)],
    toCells(TOKEN.endNode, TOKEN.endNode, TOKEN.end),
  ]);
  const nodesAt = HEADER_BYTES + NO_RESERVATIONS.length;
  const namesAt = nodesAt + nodes.length;
  const header = toCells(
    MAGIC,
    namesAt + names.length,
    nodesAt,
    namesAt,
    HEADER_BYTES,
    ...VERSIONS,
    0,
    names.length,
    nodes.length,
  );
  return Buffer.concat([header, NO_RESERVATIONS, nodes, Buffer.from(names)]);
}
