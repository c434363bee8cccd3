import { expect, it } from "vitest";
import { measureSharing, toPartedImage } from "../../../../src/domain/index.ts";

const image = (digest: string, data_bytes: number, parts?: Record<string, number>) =>
  toPartedImage({
    digest,
    data_bytes,
    parts: parts && Object.entries(parts).map(([key, bytes]) => ({ key, bytes })),
  });

it("a part counts once, and as shared for each image that has it", () => {
  const images = [image("a", 105, { base: 100, a: 5 }), image("b", 107, { base: 100, b: 7 })];
  expect(measureSharing([...images, image("c", 30, { c: 32 })])).toEqual({
    sharedBytes: [100, 100, 0],
    totalBytes: 142,
  });
});

it("an image without parts shares with its copies, and with the builds on it", () => {
  const images = [image("a", 50), image("a", 50), image("b", 53, { a: 50, b: 3 })];
  expect(measureSharing(images)).toEqual({ sharedBytes: [50, 50, 50], totalBytes: 53 });
});
