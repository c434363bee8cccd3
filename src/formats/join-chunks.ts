/** Joins the small chunks of a stream, because passing one on costs the same for any size. */

/** Only the last chunk of the result is smaller than `minBytes`. It also precedes an error. */
export async function* joinChunks(
  source: AsyncIterable<Uint8Array>,
  minBytes: number,
): AsyncGenerator<Uint8Array, void> {
  const waiting: Uint8Array[] = [];
  let bytes = 0;
  const take = (): Uint8Array => {
    const [only, second] = waiting;
    const joined = only !== undefined && second === undefined ? only : Buffer.concat(waiting);
    waiting.length = bytes = 0;
    return joined;
  };
  try {
    for await (const chunk of source) {
      waiting.push(chunk);
      bytes += chunk.length;
      if (bytes >= minBytes) yield take();
    }
  } catch (error) {
    if (bytes > 0) yield take();
    throw error;
  }
  if (bytes > 0) yield take();
}
