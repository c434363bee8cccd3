/** TLS and HTTP in the filter's site check. It is C, so it runs as a process, with sanitizers. */
import assert from "node:assert";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import {
  RETRY_REQUEST,
  SERVER_HELLO,
  compileSiteCheck,
  encodeConversation,
  parseOutcome,
  toExtension,
  toHello,
  toHelloMessage,
  toRecord,
  toServerNames,
} from "../../support/site-check.ts";
import { scratchPath, type Parser, type Target } from "../target.ts";

/** In an input, the guest and the server speak in turns, with this text between them. */
const TURN = "<turn>";
const HEAD = "/ HTTP/1.1\r\nHost: a.test\r\n";
const CHUNKS = 'Transfer-Encoding: chunked\r\n\r\n3;a="b"\r\nabc\r\n0\r\nSum: 1\r\n\r\n';
const OTHER = "GET / HTTP/1.1\r\nHost: b.test\r\n\r\n";
const HELLO = toHelloMessage(toExtension(10, "abcd"), toServerNames("a.test"), toExtension(21, ""));
const REQUESTS = [
  `GET ${HEAD}\r\nHEAD http://x.a.test:80${HEAD}\r\n`,
  `POST ${HEAD}Content-Length: ${OTHER.length}\r\n\r\n${OTHER}\r\nPUT ${HEAD}${CHUNKS}`,
];
const CONVERSATIONS = [
  [
    `HEAD ${HEAD}\r\nPUT ${HEAD}${CHUNKS}GET ${HEAD}Upgrade: websocket\r\n\r\n`,
    `HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nHTTP/1.1 200 OK\r\n${CHUNKS}HTTP/1.1 101 OK\r\nUpgrade: websocket\r\n\r\n`,
    "\x81\0",
  ],
  ["CONNECT a.test:443 HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n", toHello("a.test")],
  [toRecord(HELLO.slice(0, 50)) + toRecord(HELLO.slice(50)), toRecord(SERVER_HELLO), toRecord("x")],
  [toRecord(HELLO) + toRecord("early", 23), toRecord(RETRY_REQUEST), toRecord(HELLO)],
  ["SSH-2.0-client\r\n", "SSH-2.0-server\r\n", "\0\0\0\x04"],
].map((turns) => turns.join(TURN));

const toSamples = (texts: string[]) => texts.map((text) => Buffer.from(text, "latin1"));

/** Returns the hosts that Node.js's server finds in these bytes, with its most tolerant parser. */
async function listHosts(bytes: Buffer): Promise<string[]> {
  const hosts: string[] = [];
  const socket = new Duplex({ read: () => undefined, write: (_data, _encoding, done) => done() });
  createServer({ insecureHTTPParser: true }, (request) => {
    hosts.push(...(request.resume().headersDistinct["host"] ?? []));
  }).emit("connection", socket);
  socket.push(bytes);
  await setImmediate();
  socket.destroy();
  return hosts;
}

export const sites: Target = () => {
  // The process ends with its input, which is closed with this thread.
  const child = spawn(compileSiteCheck(scratchPath("sites")), {
    env: { ASAN_OPTIONS: "detect_leaks=0" },
    detached: true,
  });
  let report = "";
  child.stderr.on("data", (bytes: Buffer) => (report += bytes.toString()));
  child.on("close", (code, signal) => {
    throw new Error(`the site check has ended with ${signal ?? code}\n${report}`);
  });
  const handles = [child, child.stdout as Socket, child.stderr as Socket];
  const play = async (port: number, texts: string[]) => {
    const turns = texts.map((text, index) => (index % 2 === 0 ? text : { server: text }));
    for (const handle of handles) handle.ref();
    child.stdin.write(encodeConversation(port, turns));
    const [line] = (await once(child.stdout, "data")) as [Buffer];
    for (const handle of handles) handle.unref();
    return parseOutcome(line.toString());
  };
  const onPort = (port: number): Parser => ({
    samples: toSamples(CONVERSATIONS),
    maxBytes: 200_000,
    read: async ({ bytes }) =>
      (await play(port, bytes.toString("latin1").split(TURN))).state === "passed" || undefined,
  });
  return {
    "web port": onPort(443),
    "other port": onPort(8443),
    requests: {
      samples: toSamples(REQUESTS),
      maxBytes: 16_384,
      async read({ bytes }) {
        const { state, passedBytes } = await play(80, [bytes.toString("latin1")]);
        for (const host of await listHosts(bytes.subarray(0, passedBytes)))
          assert.match(host, /^([\w.-]+\.)?a\.test\.?(:\d*)?$/i);
        return state === "passed" || undefined;
      },
    },
  };
};
