/** Tests the multipart reader through its two users: the status page and envd. */
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { readFormFiles } from "../../../../../src/daemon/http/envd/files.ts";
import { openUpload } from "../../../../../src/daemon/http/page/upload-form.ts";

/**
 * Makes a stream of pieces of one length. `taken` counts the bytes read, and `closed` is set when
 * the stream ends or is abandoned.
 */
function source(bytes: Uint8Array, length: number) {
  const seen = { taken: 0, closed: false };
  const stream = (async function* () {
    try {
      for (let at = 0; at < bytes.length; at += length) {
        const piece = bytes.subarray(at, at + length);
        seen.taken += piece.length;
        yield piece;
      }
    } finally {
      seen.closed = true;
    }
  })();
  return { stream, seen };
}

const TYPE = "multipart/form-data; boundary=XyZ";
const part = (head: string, body: string) =>
  `--XyZ\r\nContent-Disposition: form-data; ${head}\r\n\r\n${body}\r\n`;
/** A file whose content looks like the boundary. */
const FILE = `a\r\n--Xy\r\n--X\r\n-\r\n\r\n--${"z".repeat(300)}\r\n`;
const FORM = Buffer.from(
  part('name="csrf_token"', "t") +
    part('name="display_name"', "na me\r\n2") +
    part('name="file"; filename="a.bundle"', FILE) +
    "--XyZ--\r\n",
  "latin1",
);

const LONG_FIELDS = part('name="a"', "x".repeat(40_000)).repeat(2);

const readText = async (stream: AsyncIterable<Uint8Array> | undefined): Promise<string> => {
  const parts: Uint8Array[] = [];
  for await (const bytes of stream ?? []) parts.push(bytes);
  return Buffer.concat(parts).toString("latin1");
};

describe("a form with a file", () => {
  test.each([1, 2, 3, 7, 64, 10_000])("is read the same in pieces of %i bytes", async (length) => {
    const { stream, seen } = source(FORM, length);
    const form = await openUpload(stream, TYPE);
    expect(form.fields).toEqual({ csrf_token: "t", display_name: "na me\r\n2" });
    expect(await readText(form.file)).toBe(FILE);
    await form.close();
    expect(seen.closed).toBe(true);
  });

  test("holds only a bounded part of the file in memory", async () => {
    const big = Buffer.concat([
      FORM.subarray(0, -Buffer.byteLength("\r\n--XyZ--\r\n")),
      Buffer.alloc(1_000_000, "x"),
      Buffer.from("\r\n--XyZ--\r\n"),
    ]);
    const { stream, seen } = source(big, 1_000);
    const { file, close } = await openUpload(stream, TYPE);
    let given = 0;
    for await (const bytes of file ?? []) {
      given += bytes.length;
      expect(seen.taken - given).toBeLessThan(150_000);
    }
    expect(given).toBe(FILE.length + 1_000_000);
    await close();
  });

  test("has its fields but no file when none was chosen", async () => {
    const form = part('name="a"', "1") + part('name="file"; filename=""', "") + "--XyZ--\r\n";
    const { fields, file } = await openUpload(source(Buffer.from(form), 5).stream, TYPE);
    expect(fields).toEqual({ a: "1" });
    expect(file).toBeUndefined();
  });

  test.each([
    ["cut off", FORM.subarray(0, 60), TYPE],
    [
      "with fields that are too long together",
      Buffer.from(`${"-".repeat(100)}\r\n${LONG_FIELDS}--XyZ--`),
      TYPE,
    ],
    ["of another type", FORM, "application/x-www-form-urlencoded"],
    ["with a field that is too long", Buffer.from(part('name="a"', "x".repeat(70_000))), TYPE],
  ])("%s is rejected, and its stream is closed", async (_what, bytes, type) => {
    const { stream, seen } = source(bytes, 100);
    await stream.next();
    await expect(openUpload(stream, type)).rejects.toMatchObject({ code: "invalid_request" });
    expect(seen.closed).toBe(true);
  });

  test("that is truncated inside the file fails while the file is read", async () => {
    const { file } = await openUpload(source(FORM.subarray(0, -30), 50).stream, TYPE);
    await expect(readText(file)).rejects.toThrow("the file is truncated");
  });
});

test("a form gives every file in turn, however its bytes arrive", async () => {
  const file = (name: string, text: string) =>
    `--x\r\nContent-Disposition: form-data; name="file"; filename="${name}"\r\n\r\n${text}\r\n`;
  const field = '--x\r\nContent-Disposition: form-data; name="path"\r\n\r\n/srv\r\n';
  const body = Buffer.from(`${field}${file("a %22ä%22", "one")}${file("b", "")}--x--\r\n`);
  async function* bytes(): AsyncGenerator<Uint8Array> {
    for (const byte of body) yield Buffer.from([byte]);
  }
  const form = await openUpload(bytes(), "multipart/form-data; boundary=x");
  expect(form.fields).toEqual({ path: "/srv" });
  const found: string[] = [];
  for await (const { name, content } of form.files()) {
    const parts: Uint8Array[] = [];
    for await (const part of content) parts.push(part);
    found.push(`${name}: ${Buffer.concat(parts).toString()}`);
  }
  expect(found).toEqual(['a "ä": one', "b: "]);
});

test("a field that never ends is rejected without reading it all", async () => {
  const { stream, seen } = source(Buffer.from(part('name="a"', "x".repeat(1_000_000))), 1_000);
  await expect(openUpload(stream, TYPE)).rejects.toThrow("a field is too long");
  expect(seen.taken).toBeLessThan(150_000);
});

test("small files are not read ahead of a slow consumer", async () => {
  const file = part('name="f"; filename="a"', "x".repeat(1_000));
  const { stream, seen } = source(Buffer.from(`${file.repeat(100)}--XyZ--\r\n`), 1_000);
  let count = 0;
  for await (const { content } of (await openUpload(stream, TYPE)).files()) {
    await setImmediate();
    expect(seen.taken).toBeLessThan((++count + 3) * file.length);
    expect(await readText(content)).toHaveLength(1_000);
  }
  expect(count).toBe(100);
});

test("the unread rest of a file is skipped", async () => {
  const file = (name: string) => part(`name="f"; filename="${name}"`, name.repeat(300_000));
  const bytes = Buffer.from(`${file("a")}${file("b")}${file("c")}--XyZ--\r\n`);
  const found: string[] = [];
  const form = await openUpload(source(bytes, 10_000).stream, TYPE);
  for await (const { name, content } of form.files()) {
    if (name === "b") await content.next();
    found.push(name === "c" ? await readText(content) : name);
  }
  expect(found).toEqual(["a", "b", "c".repeat(300_000)]);
});

describe("a form for envd", () => {
  const head = '--XyZ\r\nContent-Disposition: form-data; name="f"; filename="/a/b"\r\n\r\ntext';

  test("that is abandoned returns at once, and its rest is discarded", async () => {
    const body = new PassThrough();
    body.write(head);
    const files = readFormFiles(body, TYPE);
    expect((await files.next()).value).toMatchObject({ fileName: "/a/b" });
    await files.return(undefined);
    for (let count = 0; count < 10; count++) body.write(Buffer.alloc(100_000));
    await once(body.end(), "end");
  });

  test("fails within the file if the request breaks", async () => {
    const body = new PassThrough();
    body.write(head);
    const read = async () => {
      for await (const { content } of readFormFiles(body, TYPE)) {
        body.destroy(new Error("aborted"));
        await readText(content);
      }
    };
    await expect(read()).rejects.toThrow("the form is not valid: aborted");
  });
});
