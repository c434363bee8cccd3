import { execFileSync } from "node:child_process";
import { buffer } from "node:stream/consumers";
import { expect, it } from "vitest";
import { loadZstd } from "../../../../src/formats/compression/zstd-library.ts";
import { decodeZstd } from "../../../../src/formats/compression/zstd-wasm.ts";
import { splitPieces } from "../../../support/layers.ts";

it("frees the decoder's memory after a damaged stream, and after an abandoned one", async () => {
  // Each stream takes a window of 32 MiB.
  const whole = execFileSync("zstd", ["--long=25"], { input: Buffer.alloc(500_000, "words ") });
  const damaged = Buffer.concat([whole, Buffer.from("no frame")]);
  const { memory } = (await loadZstd()).functions;
  await buffer(decodeZstd(splitPieces(whole)));
  const before = memory.buffer.byteLength;
  for (let round = 0; round < 10; round++) {
    await expect(buffer(decodeZstd(splitPieces(damaged)))).rejects.toThrow("damaged");
    const abandoned = decodeZstd(splitPieces(whole));
    await abandoned.next();
    await abandoned.return(undefined);
  }
  expect(memory.buffer.byteLength).toBe(before);
});
