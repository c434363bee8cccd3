/** Yields exactly so many bytes of a file, which may be growing. @throws Error if it has fewer */
export async function* limitLength(
  bytes: AsyncIterable<Uint8Array>,
  length: number,
): AsyncGenerator<Uint8Array, void> {
  let left = length;
  for await (const part of bytes) {
    const wanted = part.length > left ? part.subarray(0, left) : part;
    left -= part.length;
    yield wanted;
    if (left <= 0) return;
  }
  if (left > 0) throw new Error("the file became shorter while it was read");
}
