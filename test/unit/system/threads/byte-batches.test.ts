import { expect, test, vi } from "vitest";
import { ByteBatches, readBatches } from "../../../../src/system/threads/byte-batches.ts";

/** Reuses one buffer, and fills it with each chunk's number. */
function createSource(count: number, bytes: number, failure?: Error) {
  const state = { read: 0, isEnded: false };
  async function* read() {
    const chunk = Buffer.alloc(bytes);
    try {
      while (state.read < count) yield chunk.fill(state.read++);
      if (failure !== undefined) throw failure;
    } finally {
      state.isEnded = true;
    }
  }
  return { state, batches: new ByteBatches(read()) };
}

test.each([0, 1, 100])("%i borrowed chunks arrive unchanged and in order", async (count) => {
  const numbers = [];
  for await (const chunk of readBatches(createSource(count, 65_536).batches))
    numbers.push(chunk.at(-1));
  expect(numbers).toEqual([...Array(count).keys()]);
});

test.each([
  [65_536, 8],
  [1, 256],
])("of chunks with %i bytes, %i are read ahead and make one batch", async (bytes, most) => {
  const { state, batches } = createSource(Infinity, bytes);
  const reader = batches[Symbol.asyncIterator]();
  const first = (await reader.next()).value?.length ?? 0;
  await vi.waitFor(() => expect(state.read).toBe(first + most));
  expect((await reader.next()).value).toHaveLength(most);
  await reader.return();
  expect(state.isEnded).toBe(true);
});

test("the source's error follows the bytes before it", async () => {
  const numbers: unknown[] = [];
  const read = async () => {
    for await (const chunk of readBatches(createSource(3, 10, new Error("cut")).batches))
      numbers.push(chunk[0]);
  };
  await expect(read()).rejects.toThrow("cut");
  expect(numbers).toEqual([0, 1, 2]);
});
