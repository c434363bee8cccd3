/** Headers, tokens, forms and Connect's messages. */
import assert from "node:assert/strict";
import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { parseEventId } from "../../../src/daemon/control/jobs/other-lines.ts";
import { BY_AGE, keyOfToken } from "../../../src/daemon/control/records/pages.ts";
import { tokenIn } from "../../../src/daemon/http/kit/callers.ts";
import { parse, readMessage, readMessages } from "../../../src/daemon/http/envd/connect.ts";
import { RpcError } from "../../../src/daemon/http/envd/errors.ts";
import * as messages from "../../../src/daemon/http/envd/messages.ts";
import { readFormFiles } from "../../../src/daemon/http/envd/files.ts";
import { basicUser } from "../../../src/daemon/http/envd/user.ts";
import { parseSignedFile } from "../../../src/daemon/http/gateway/signed-request.ts";
import { parseTarget } from "../../../src/daemon/http/gateway/target.ts";
import { parseForwardedCaller } from "../../../src/daemon/http/kit/forwarded-caller.ts";
import { waitSeconds } from "../../../src/daemon/http/middleware/prefer-wait.ts";
import { parseRange } from "../../../src/daemon/http/kit/range.ts";
import { parseChallenges } from "../../../src/images/source/challenge.ts";
import { parseRetryAfter } from "../../../src/images/source/retry.ts";
import {
  decodeText,
  parsePassword,
  retryPauseMs,
  parseBearerToken,
} from "../../../src/domain/index.ts";
import { decodeJoinToken, encodeJoinToken } from "../../../src/gossip/members/join-token.ts";
import { readNext } from "../../../src/ui/frame/access.ts";
import { openUpload } from "../../../src/daemon/http/page/upload-form.ts";
import { tokenHash } from "../../support/http-app.ts";
import { generateExamples, schemasIn } from "../examples.ts";
import { codes, collect, mapValues, shortText, some, toStream, type Target } from "../target.ts";

const isRpcError = (error: unknown): boolean => error instanceof RpcError;
const createRequest = (pieces: readonly Buffer[], headers = {}) =>
  Object.assign(Readable.from(pieces), { headers }) as IncomingMessage;

function parseByteRange(text: string): unknown {
  const choice = parseRange(text, 1_000);
  if (choice.kind !== "range") return undefined;
  const { start, end } = choice.range;
  assert.ok(start >= 0 && start <= end && end < 1_000);
  return choice;
}

function parseNextLink(text: string): unknown {
  assert.equal(new URL(readNext(text), "http://own.test").host, "own.test");
  return readNext(text) === text || undefined;
}

/** `Retry-After` is all that is read of a webhook's response, beside its status. */
function parsePause(text: string): unknown {
  const requestedMs = parseRetryAfter(text, 0);
  const pauseMs = retryPauseMs(1, 0.5, requestedMs);
  assert.ok(Number.isInteger(pauseMs) && pauseMs > 0 && pauseMs <= 3_600_000);
  return requestedMs;
}

export const headers: Target = () => ({
  range: shortText(parseByteRange, ["bytes=10-99", "bytes=-5", "bytes = 7-"]),
  challenge: shortText(
    (text) => some(parseChallenges([text])),
    ['Bearer realm="https://a.test/token",scope="a:\\"b", Basic realm=c'],
  ),
  "retry-after": shortText(parsePause, ["12", "Fri, 02 Jan 2026 03:04:05 GMT"]),
  prefer: shortText(waitSeconds, ['respond-async, wait="30"; a']),
  "page token": shortText(
    (text) => keyOfToken(text, BY_AGE),
    [Buffer.from(`${BY_AGE}2026-01-02 tpl-a`).toString("base64url")],
    codes("invalid_request"),
  ),
  host: shortText(
    (host) => parseTarget({ headers: { host } }, new Set()),
    ["8080-sb-1.a.test:7330"],
  ),
  "event id": shortText(parseEventId, ["12~a=3&b=4"]),
  next: shortText(parseNextLink, ["/ui/templates?q=a%20b"]),
});

const JOIN = {
  cluster_id: "c",
  psk: "k".repeat(43),
  token_id: "t",
  secret: "s".repeat(16),
  addresses: ["/ip4/127.0.0.1/tcp/7331/p2p/12D3"],
  expires_at: "2026-01-02T03:04:05Z",
};
const parseJoinToken = (text: string) => decodeJoinToken(text, tokenHash);

export const tokens: Target = () => ({
  join: {
    samples: [`> > join "${encodeJoinToken(JOIN, tokenHash)}" \\\n`],
    read: ({ text }) => parseJoinToken(text),
    refuses: codes("join_token_invalid"),
  },
  "join content": {
    samples: [JOIN],
    refuses: codes("join_token_invalid"),
    read({ bytes }) {
      const body = bytes.toString("base64url");
      return parseJoinToken(`tcj1.${body}.${tokenHash(body).slice(0, 8)}`);
    },
  },
  bearer: shortText(
    (text) => tokenIn((name) => (name === "authorization" ? text : undefined)),
    ["Bearer tc_0123456789"],
    codes("unauthorized"),
  ),
  basic: shortText(
    (authorization) => basicUser(createRequest([], { authorization })),
    ["Basic YXBwOg=="],
    isRpcError,
  ),
  "signed address": shortText(
    (url) => parseSignedFile({ method: "GET", url }),
    ["/files?path=%2Fa&username=b&signature=v1_c&signature_expiration=1"],
  ),
  "passed caller": {
    samples: [{ actor: "a", role: "use", templates: ["web*"], from: "::1", via: "b" }],
    read: ({ bytes }) => parseForwardedCaller(bytes.toString("base64url")),
    refuses: codes("wire_invalid"),
  },
  ...mapValues({ "token file": parseBearerToken, "password file": parsePassword }, (read) => ({
    samples: ["secret\r\n", Buffer.from("\ufeffsecret\n", "utf16le")],
    read: ({ bytes }) => read(decodeText(bytes, "the file"), "the file"),
    refuses: codes("invalid_request", "config_invalid"),
  })),
});

export const FORM_TYPE = "multipart/form-data; boundary=cut";
export const part = (names: string, content: string): string =>
  `--cut\r\nContent-Disposition: form-data; ${names}\r\n\r\n${content}\r\n`;
const FILES = [
  part('name="file"; filename="a%22.txt"\r\nContent-Type: text/plain', "one\r\n--cu"),
  part('name="file"; filename="d/b"', ""),
  "--cut--\r\n",
].join("");
const FORM = part('name="key"', "value") + FILES;

type File = ({ name: string } | { fileName: string }) & { content: AsyncIterable<unknown> };

async function readContents(files: AsyncIterable<File>) {
  const found: unknown[] = [];
  for await (const { content, ...file } of files) {
    const name = "name" in file ? file.name : file.fileName;
    assert.equal(typeof name, "string");
    found.push([name, await buffer(content)]);
  }
  return found;
}

export const multipart: Target = () => ({
  page: {
    samples: [FORM],
    isStream: true,
    refuses: codes("invalid_request"),
    async read({ pieces }) {
      const { fields, files } = await openUpload(toStream(pieces), FORM_TYPE);
      return [fields, await readContents(files())];
    },
  },
  envd: {
    samples: [FILES],
    isStream: true,
    refuses: isRpcError,
    read: ({ pieces }) => readContents(readFormFiles(Readable.from(pieces), FORM_TYPE)),
  },
});

const envelope = (flags: number, body: Buffer): Buffer =>
  Buffer.of(flags, 0, 0, 0, body.length, ...body);

export const connect: Target = () => {
  const body = Buffer.from('{"data":{"input":{"stdin":"YQ=="}}}');
  const encoding = { "connect-content-encoding": "gzip" };
  return {
    stream: {
      samples: [Buffer.concat([envelope(0, body), envelope(1, gzipSync(body)), envelope(2, body)])],
      isStream: true,
      refuses: isRpcError,
      read: ({ pieces }) => collect(readMessages(createRequest(pieces, encoding))).then(some),
    },
    ...mapValues(schemasIn(messages), (schema) => ({
      samples: generateExamples(schema),
      refuses: isRpcError,
      read: async ({ pieces }) => parse(schema, await readMessage(createRequest(pieces))),
    })),
  };
};
