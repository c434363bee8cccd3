import { expect, it } from "vitest";
import { addPart, measureSharing, toPartedImage, type Part } from "../../../../src/domain/index.ts";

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

it("a series of commits that overwrite their changes counts for little more than the image", () => {
  let parts: Part[] = [{ key: "base", bytes: 100 }];
  for (let n = 0; n < 50; n++) {
    parts = addPart(parts, { key: `sha256:${n}`, bytes: 100 }, 200);
    expect(parts.reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThanOrEqual(400);
  }
});

it("a build keeps the parts of a parent that is mostly changes, or has large deleted files", () => {
  const parts = [
    { key: "layer", bytes: 5_000 },
    { key: "sha256:a", bytes: 1_000 },
  ];
  const own = { key: "sha256:b", bytes: 50 };
  expect(addPart(parts, own, 1_010)).toEqual([...parts, own]);
});
