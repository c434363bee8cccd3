/** Loads the reference decoder of zstd, compiled to WebAssembly (`zstddec`), once for a thread. */
import assert from "node:assert/strict";
import { ZSTDDecoder } from "zstddec/stream";

/** Functions of zstd.h and of the C library. Pointers are offsets in `memory`. */
export interface ZstdFunctions {
  readonly memory: { readonly buffer: ArrayBuffer };
  malloc(bytes: number): number;
  free(pointer: number): void;
  ZSTD_createDCtx(): number;
  ZSTD_freeDCtx(context: number): number;
  /** Returns 0 at the end of a frame, and a negative number for an error. */
  ZSTD_decompressStream(context: number, output: number, input: number): number;
}

let functions: ZstdFunctions | undefined;

/**
 * The package exposes its instance only to the first decoder, so no second decoder may be created.
 */
class Decoder extends ZSTDDecoder {
  override _init(result: { instance: { exports: unknown } }): void {
    super._init(result);
    functions = result.instance.exports as ZstdFunctions;
  }
}

export async function loadZstd(): Promise<{ decoder: ZSTDDecoder; functions: ZstdFunctions }> {
  const decoder = new Decoder();
  await decoder.init();
  assert.ok(functions, "zstddec is only loaded here");
  return { decoder, functions };
}
