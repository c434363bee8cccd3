/** What an NBD client sends. */
export const NBD_EXPORT = { name: "ab".repeat(32), sizeBytes: 64 * 1024 * 1024 };

function number(width: number, value: number | bigint): Buffer {
  return Buffer.from(value.toString(16).padStart(width * 2, "0"), "hex");
}

export const clientFlags = (flags: number): Buffer => number(4, flags);

export const option = (type: number, data: string | Buffer = ""): Buffer =>
  Buffer.concat([
    Buffer.from("IHAVEOPT"),
    number(4, type),
    number(4, data.length),
    Buffer.from(data),
  ]);

/** Asks for the block sizes, as QEMU does. */
export const goOption = (name: string, type = 7): Buffer =>
  option(
    type,
    Buffer.concat([number(4, name.length), Buffer.from(name), number(2, 1), number(2, 3)]),
  );

export const request = (command: number, cookie: number, offset: number | bigint, length: number) =>
  Buffer.concat([
    ...[number(4, 0x25609513), number(2, 0), number(2, command)],
    ...[number(8, cookie), number(8, offset), number(4, length)],
  ]);
