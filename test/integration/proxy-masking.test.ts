/** No response shows a value, in whatever way its server sends it. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { request, type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { Readable } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import * as zlib from "node:zlib";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { Decoder } from "../../src/daemon/proxy/decoder.ts";
import { HiddenValues } from "../../src/daemon/proxy/hidden-values.ts";
import { Masking } from "../../src/daemon/proxy/masking.ts";
import { realClock } from "../../src/system/clock.ts";
import { VALUE } from "../support/secret-server.ts";
import { MASK, PLACEHOLDER, useProxy } from "./proxy-setup.ts";

const { web, old, oldPort, plainPort, policy, logged, change, redirect, open, send, openHttp2 } =
  await useProxy();
const [SHOWN, MASKED] = [`last: ${VALUE}\n`, `last: ${MASK}\n`];
type Fields = Record<string, string>;

let session: ReturnType<typeof openHttp2> | undefined;
afterEach(() => (session = undefined));

/** Each sends a request for `/page` that has no secret. */
const clients = {
  async "HTTP/1.1"(headers: Fields = {}, method = "GET") {
    const socket = await open({ port: oldPort });
    const options = { port: oldPort, path: "/page", method, headers };
    const sent = request({ ...options, createConnection: () => socket }).end();
    const interim: unknown[] = [];
    sent.on("information", (one) => interim.push(one));
    const [body] = (await once(sent, "response")) as [IncomingMessage];
    const others = () => [interim, body.rawHeaders, body.trailers];
    return { status: body.statusCode, headers: body.headers, body: body as Readable, others };
  },
  async "HTTP/2"(fields: Fields = {}, method = "GET") {
    const body = (await (session ??= openHttp2())).request({
      ":path": "/page",
      ":method": method,
      ...fields,
    });
    const others: unknown[] = [];
    for (const event of ["headers", "trailers"]) body.on(event, (one) => others.push(one));
    const [headers] = (await once(body.end(), "response")) as [IncomingHttpHeaders];
    return { status: Number(headers[":status"]), headers, body, others: () => [others, headers] };
  },
};

function serve(headers: Fields, body: Buffer | string, status = 200): void {
  web.handlers.set("/page", (_request, response) =>
    response.writeHead(status, { "content-length": Buffer.byteLength(body), ...headers }).end(body),
  );
}

/** @returns the response, to which the test writes */
const serveStream = (headers: Fields) =>
  new Promise<Duplex>((resolve) =>
    web.handlers.set("/page", (_request, response) => {
      response.writeHead(200, headers).write("");
      resolve(response as never);
    }),
  );

/** Reads at least that many bytes, and leaves the stream open. */
async function readBytes(body: Readable, length: number): Promise<Buffer> {
  const parts: Buffer[] = [];
  let count = 0;
  for await (const part of body.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    parts.push(part);
    if ((count += part.length) >= length) break;
  }
  return Buffer.concat(parts);
}

function frame(content: Buffer | string, flags = 0): Buffer {
  const header = Buffer.of(flags, 0, 0, 0, 0);
  header.writeUInt32BE(Buffer.byteLength(content), 1);
  return Buffer.concat([header, Buffer.from(content)]);
}

const expectLogged = (fields: object) => expect.poll(() => logged.at(-1)).toMatchObject(fields);
const expectError = (part: string) => expect.poll(() => logged.at(-1)?.error).toContain(part);

describe.each(Object.entries(clients))("over %s", (_name, get) => {
  const read = async (fields?: Fields, method?: string) => {
    const { status, headers, body, others } = await get(fields, method);
    return { status, headers, body: await text(body), others: JSON.stringify(others()) };
  };

  test("a request without a secret asks for no compression, and the log names only changes", async () => {
    serve({}, "nothing to hide");
    await read({ "accept-encoding": "gzip, zstd", "grpc-accept-encoding": "gzip", te: "trailers" });
    expect(web.seen[0]?.headers).toMatchObject({ "accept-encoding": "identity", te: "trailers" });
    expect(web.seen[0]?.headers).not.toHaveProperty("grpc-accept-encoding");
    await expectLogged({ status: 200 });
    expect(logged[0]).not.toHaveProperty("response_changes");
    serve({}, SHOWN);
    expect((await read()).body).toBe(MASKED);
    await expectLogged({ response_changes: ["masked"] });
  });

  test.each([
    ["gzip", zlib.gzipSync(SHOWN)],
    [
      "X-GZIP",
      Buffer.concat([SHOWN.slice(0, 12), SHOWN.slice(12)].map((one) => zlib.gzipSync(one))),
    ],
    ["deflate", zlib.deflateSync(SHOWN)],
    ["deflate", zlib.deflateRawSync(SHOWN)],
    ["br", zlib.brotliCompressSync(SHOWN)],
    ["gzip, identity, br", zlib.brotliCompressSync(zlib.gzipSync(SHOWN))],
  ])("a response in %s is decompressed and masked", async (coding, bytes) => {
    serve({ "content-encoding": coding, "content-md5": "old" }, bytes);
    const { headers, body } = await read();
    expect(body).toBe(MASKED);
    expect(Object.keys(headers).filter((name) => name.startsWith("content-"))).toEqual([]);
    await expectLogged({ response_changes: ["decompressed", "masked"] });
  });

  test.each([
    ["zstd", "the encoding zstd unasked"],
    ["gzip, other", "the encoding other unasked"],
    [VALUE, `the encoding ${MASK} unasked`],
    ["gzip, gzip, gzip, gzip", "more than 3 encodings"],
  ])("a response in %s is refused, unless it has no body", async (coding, error) => {
    serve({ "content-encoding": coding }, SHOWN);
    expect(await read()).toMatchObject({ status: 502, body: expect.stringContaining(error) });
    await expectLogged({ status: 502, error: expect.stringContaining(error) });
    expect((await read({}, "HEAD")).status).toBe(200);
  });

  test("damaged or cut compression breaks the response off, and an empty body does not", async () => {
    for (const bytes of [SHOWN, zlib.gzipSync(SHOWN).subarray(0, -12)]) {
      logged.length = 0;
      serve({ "content-encoding": "gzip" }, bytes);
      await expect(read()).rejects.toThrow();
      await expectError("not valid gzip");
    }
    serve({ "content-encoding": "gzip" }, "");
    expect(await read()).toMatchObject({ status: 200, body: "" });
  });

  test("a compressed stream passes event by event, and then a large rest", async () => {
    const served = serveStream({ "content-encoding": "gzip", "content-type": "text/event-stream" });
    const gzip = zlib.createGzip({ flush: zlib.constants.Z_SYNC_FLUSH, level: 1 });
    const got = get();
    gzip.pipe(await served);
    gzip.write(`first\n\n${SHOWN.slice(0, 12)}`);
    const { body } = await got;
    expect(String(await readBytes(body, 13))).toBe("first\n\nlast: ");
    const large = randomBytes(500_000).toString("hex");
    gzip.end(SHOWN.slice(12) + large);
    expect((await text(body)) === `${MASK}\n${large}`).toBe(true);
  });

  test("names and values of headers, trailers and interim responses are covered", async () => {
    web.handlers.set("/page", (_request, response) => {
      response.writeEarlyHints({ link: `</${VALUE}>; rel=preload` });
      response.writeHead(200, { [`x-${VALUE}`]: "name", "set-cookie": ["a=b", `c=${VALUE}`] });
      response.write("body");
      response.addTrailers({ "x-last": VALUE });
      response.end("");
    });
    const { others } = await read();
    expect(others).not.toContain(VALUE);
    for (const part of [`x-${MASK}`, `c=${MASK}`, `"x-last":"${MASK}"`])
      expect(others).toContain(part);
  });

  test("an earlier Basic authorization shows no bit of the value, behind any user name", async () => {
    const other = "X".repeat(VALUE.length);
    for (const user of ["", "a", "ab"]) {
      await send({ headers: {}, auth: `${user}:${PLACEHOLDER}!` });
      const sent = web.lastAuthorization()!;
      serve({}, sent);
      const { body } = await read();
      const changed = `Basic ${btoa(`${user}:${other}!`)}`;
      expect(Array.from(body).filter((one, at) => one !== "*" && one !== changed[at])).toEqual([]);
      expect(body.replaceAll("*", "").length).toBeLessThanOrEqual(sent.length - 32);
      expect(body).toMatch(/^Basic \w+\*+[\w=]+$/);
    }
  });

  describe("ranges", () => {
    const pad = "0123456789".repeat(10);
    const [content, masked] = [VALUE, MASK].map((one) => `${one}${pad}${one}${pad}${one}`) as [
      string,
      string,
    ];
    const serveRanges = (most = Infinity) =>
      web.handlers.set("/page", ({ headers }, response) => {
        const [, from, to] =
          /(\d*)-(\d*)/.exec(String(headers["x-ms-range"] ?? headers.range)) ?? [];
        if (from === undefined) return void response.end(content);
        const first = from === "" ? Math.max(0, content.length - Number(to)) : Number(from);
        const end = from === "" || to === "" ? Infinity : Number(to) + 1;
        const part = content.slice(first, Math.min(end, first + most));
        const range = `bytes ${first}-${first + part.length - 1}/${content.length}`;
        response
          .writeHead(206, { "content-range": range, "content-length": part.length })
          .end(part);
      });

    test("each is exactly that part of the masked content", async () => {
      serveRanges();
      const { length } = content;
      for (const [range, first, last] of [
        ["0-3", 0, 3],
        ["23-24", 23, 24],
        ["120-124", 120, 124],
        ["130-130", 130, 130],
        ["147-160", 147, 160],
        ["140-", 140, length - 1],
        ["260-9223372036854775807", 260, length - 1],
        ["-5", length - 5, length - 1],
        ["-999", 0, length - 1],
      ] as const)
        expect(await read({ range: `bytes=${range}` })).toMatchObject({
          status: 206,
          headers: { "content-range": `bytes ${first}-${last}/${length}` },
          body: masked.slice(first, last + 1),
        });
      expect((await read({ "x-ms-range": "bytes=122-126" })).body).toBe("89***");
      expect(await read({ range: `bytes=${length}-` })).toMatchObject({
        status: 416,
        headers: { "content-range": `bytes */${length}` },
        body: "",
      });
      expect(await read({ range: "bytes=0-3,4-7" })).toMatchObject({ status: 200, body: masked });
    });

    test("a part that the server has shortened ends before a value could", async () => {
      serveRanges(130);
      const { headers, body } = await read({ range: "bytes=0-" });
      expect(headers["content-range"]).toBe(`bytes 0-${body.length - 1}/${content.length}`);
      expect(body).toMatch(/^\*{24}\d{50,100}$/);
    });

    test("parts that the proxy has not widened are refused, and other units pass", async () => {
      const part = { "content-range": "bytes 100-103/200" };
      for (const [headers, asked] of [
        [part, {}],
        [part, { range: "bytes=100-103" }],
        [{}, { range: "bytes=100-103" }],
        [{ "content-type": "multipart/byteranges; boundary=a" }, {}],
        [{ "content-range": "bytes 0-99/200", "content-encoding": "gzip" }, { range: "bytes=0-3" }],
      ] as const) {
        serve(headers, "sk-l", 206);
        expect(await read(asked)).toMatchObject({
          status: 502,
          body: expect.stringContaining("sent a part"),
        });
      }
      serve({ "content-range": "0-9/50" }, SHOWN, 206);
      expect(await read({ range: "0-9" })).toMatchObject({ status: 206, body: MASKED });
    });
  });

  describe("gRPC", () => {
    const type = { "content-type": "application/grpc" };

    test("each message arrives whole and masked, compressed or not", async () => {
      const served = serveStream({ ...type, "grpc-encoding": "gzip" });
      const got = get();
      const response = await served;
      const large = "a".repeat(5_000_000);
      response.write(frame(""));
      const { body, headers } = await got;
      expect(await readBytes(body, 5)).toEqual(frame(""));
      for (const [sent, wanted] of [
        [frame(zlib.gzipSync(VALUE), 1), frame(MASK)],
        [frame(VALUE), frame(MASK)],
        [frame(zlib.gzipSync(large + VALUE), 1), frame(large + MASK)],
      ] as const) {
        response.write(sent);
        expect((await readBytes(body, wanted.length)).equals(wanted)).toBe(true);
      }
      response.end();
      expect([await text(body), headers["grpc-encoding"]]).toEqual(["", undefined]);
      await expectLogged({ response_changes: ["decompressed", "masked"] });
    });

    test.each([
      [{ "grpc-encoding": "snappy" }, frame("a", 1), "the encoding snappy"],
      [{}, frame(zlib.gzipSync(VALUE), 1), "does not name its encoding"],
      [{ "grpc-encoding": "gzip" }, frame(VALUE, 1), "not valid gzip"],
      [{ "grpc-encoding": "gzip" }, Buffer.of(1, 1, 0, 0, 0), "more than 4 MiB"],
      [{}, frame(VALUE).subarray(0, -1), "ended inside a message"],
    ])("a message that cannot be read fails the call: %#", async (headers, bytes, error) => {
      serve({ ...type, ...headers }, bytes);
      expect(
        await read().then(
          ({ status }) => status,
          () => 502,
        ),
      ).toBe(502);
      await expectError(error);
    });
  });
});

test("a transfer coding is decoded, and Connection cannot hide an encoding", async () => {
  web.handlers.set("/page", (_request, response) =>
    response
      .writeHead(200, {
        "transfer-encoding": "gzip, chunked",
        "content-encoding": "br",
        connection: "content-encoding",
      })
      .end(zlib.gzipSync(zlib.brotliCompressSync(SHOWN))),
  );
  const { body } = await clients["HTTP/1.1"]({ te: "gzip" });
  expect([await text(body), web.seen[0]?.headers["te"]]).toEqual([MASKED, undefined]);
});

test("plain HTTP of the secret's host is masked where it is read, and other hosts stay compressed", async () => {
  const bytes = zlib.gzipSync(SHOWN);
  serve({ "content-encoding": "gzip" }, bytes);
  await change({ rules: [{ action: "allow", host: `localhost:${plainPort}` }] });
  const { body } = await send({ port: plainPort, path: "/page" }, await redirect(plainPort));
  expect(body).toBe(MASKED);
  await change({
    rules: [{ action: "allow", host: web.host }],
    secrets: policy.secrets.map((one) => ({ ...one, hosts: ["other.test"] })),
  });
  const other = await clients["HTTP/2"]({ "accept-encoding": "gzip", range: "bytes=1-2" });
  expect(await buffer(other.body)).toEqual(bytes);
  expect(web.seen.at(-1)?.headers).toMatchObject({ "accept-encoding": "gzip", range: "bytes=1-2" });
});

describe("WebSockets", () => {
  async function connect(addedHeader?: string) {
    const server = new WebSocketServer({ server: old, perMessageDeflate: { threshold: 0 } });
    onTestFinished(() => server.close());
    server.on("headers", (headers) => addedHeader && headers.push(addedHeader));
    const accepted = once(server, "connection") as Promise<[WebSocket, IncomingMessage]>;
    const socket = await open({ port: oldPort });
    const client = new WebSocket(`wss://localhost:${oldPort}`, { createConnection: () => socket });
    const opened = once(client, "open");
    const [peer, { socket: raw }] = await accepted;
    peer.on("error", () => undefined);
    await opened;
    return { client, peer, raw };
  }

  test("values are masked across fragments and in control frames", async () => {
    const { client, peer } = await connect();
    const next = async (event: string, at = 0) => String((await once(client, event))[at]);
    for (const size of [0, 200, 70_000]) {
      const start = "é".repeat(size);
      peer.send(start + VALUE.slice(0, 5), { fin: false });
      peer.ping(VALUE);
      expect(await next("ping")).toBe(MASK);
      for (const letter of VALUE.slice(5)) peer.send(letter, { fin: false });
      peer.send("");
      expect(await next("message")).toBe(start + MASK);
      peer.send(start + VALUE);
      expect(await next("message")).toBe(start + MASK);
    }
    peer.close(1_000, VALUE);
    expect([client.extensions, await next("close", 1)]).toEqual(["", MASK]);
    await expectLogged({ status: 101, response_changes: ["masked"] });
    expect(logged[0]).not.toHaveProperty("error");
  });

  test("compression that was not offered ends the connection", async () => {
    await expect(connect("Sec-WebSocket-Extensions: permessage-deflate")).rejects.toThrow("502");
    await expectError("extension unasked");
  });

  test("a compressed frame ends the connection", async () => {
    const { client, raw } = await connect();
    const bytes = zlib.deflateRawSync(VALUE);
    raw.write(Buffer.of(0xc1, bytes.length, ...bytes));
    expect((await once(client, "close"))[0]).toBe(1_006);
    await expectError("compressed or masked WebSocket frame");
  });
});

describe("a stream", () => {
  function createMasking(value = VALUE) {
    const values = new HiddenValues(() => undefined);
    values.add(value);
    return new Masking(values, { clock: realClock });
  }

  test.each([VALUE, 'two words {"a"}'])("is masked wherever it is divided: %s", async (value) => {
    const join = (one: string, encoded: string) => `sk${one}${one} ${encoded} sk-li`;
    const whole = join(value, btoa(`:${value}`));
    const inOnePart = await text(createMasking(value).end(whole));
    expect(inOnePart).toMatch(new RegExp(`^sk\\*{${2 * value.length}} O\\*+=* sk-li$`));
    for (let size = 1; size < whole.length; size++) {
      const parts = whole.match(new RegExp(`.{1,${size}}`, "g"))!;
      expect(await text(Readable.from(parts).pipe(createMasking(value)))).toBe(inOnePart);
    }
  });

  test("is divided alike, whether or not it ends as a value begins", () => {
    const readFirst = (ending: string) => {
      const masking = createMasking();
      masking.write(`text ${ending}`);
      return String(masking.read());
    };
    expect([readFirst("sk-li"), readFirst("sk-xx")]).toEqual(["text ", "text "]);
  });

  test("is decompressed only as far as it is read", async () => {
    const decoder = new Decoder("gzip");
    const masking = decoder.end(zlib.gzipSync(Buffer.alloc(50_000_000))).pipe(createMasking());
    let [total, mostHeld] = [0, 0];
    await expect.poll(() => masking.writableNeedDrain).toBe(true);
    for await (const part of masking as AsyncIterable<Buffer>) {
      total += part.length;
      mostHeld = Math.max(mostHeld, part.length + masking.writableLength + decoder.readableLength);
    }
    expect(total).toBe(50_000_000);
    expect(mostHeld).toBeLessThan(2_000_000);
  });
});
