/** Reads a response that has one JSON value a line. */
export async function* readJsonLines<T>(
  response: AsyncIterable<unknown> & { readonly line?: T },
): AsyncGenerator<T> {
  // A character may be split between two chunks.
  const decoder = new TextDecoder();
  let rest = "";
  for await (const bytes of response) {
    const lines = (rest + decoder.decode(bytes as Uint8Array, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) yield JSON.parse(line) as T;
  }
}
