import { resolve } from "node:path";
import { expect, it } from "vitest";
import type { CliIo } from "../../../../src/client/api/io.ts";
import { readImageList, toListLine } from "../../../../src/cli/pull/image-list.ts";

const read = (text: string, typed: string[] = []) =>
  readImageList({ readStdin: () => Promise.resolve(text) } as CliIo, typed, ["-"]);

it.each(["\n", "\r\n", "\r"])("a list has each image once, with the line end %j", async (end) => {
  const lines = [
    "# tasks",
    "",
    ' "debian:13"\t# base',
    "docker.io/library/debian:13",
    "\u200bb.test/a\u00a0",
  ];
  expect(await read([...lines, "oci:my images/a#1:v1"].join(end), ["b.test/a:latest"])).toEqual([
    { name: "b.test/a:latest", reference: "b.test/a:latest", registry: "b.test" },
    { name: "debian:13", reference: "debian:13", registry: "docker.io" },
    { name: "oci:my images/a#1:v1", reference: `oci:${resolve("my images/a#1")}:v1`, registry: "" },
  ]);
});

it("bad lines are named by their numbers, up to twenty", async () => {
  await expect(read(`a\n\n${"a b\n".repeat(25)}`, ["A"])).rejects.toMatchObject({
    meta: {
      problems: [
        expect.stringMatching(/^argument 1: .*upper-case/),
        ...Array.from({ length: 19 }, (_, at): unknown =>
          expect.stringContaining(`input, line ${at + 3}: `),
        ),
        "6 more lines are not valid",
      ],
    },
  });
});

it("the line of a failure is read as its image, whatever the reason contains", async () => {
  const images = await read("b.test/a:1");
  const lines = images.map((image) => toListLine(image, "refused\r\nother/image\u001b[2K"));
  expect(await read(lines.join(""))).toEqual(images);
});
