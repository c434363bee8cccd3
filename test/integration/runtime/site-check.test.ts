/** The filter's check of TLS server names and HTTP hosts, at every split of each conversation. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { SANITIZER_ENV } from "../../support/native.ts";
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
  type Turn,
} from "../../support/site-check.ts";

type Case = [title: string, ...turns: Turn[]];
let program: string;

beforeAll(() => {
  const dir = mkdtempSync(join(tmpdir(), "tc-sites-"));
  program = compileSiteCheck(join(dir, "check"));
  return () => rmSync(dir, { recursive: true });
});

function play(port: number, ...turns: Turn[]) {
  const input = encodeConversation(port, turns);
  return parseOutcome(execFileSync(program, ["splits"], { input, env: SANITIZER_ENV }).toString());
}

const joinGuestTurns = (turns: Turn[]) => turns.filter((turn) => typeof turn === "string").join("");

function expectPassed(port: number, turns: Turn[], dependsOnSite: boolean): void {
  const passedBytes = joinGuestTurns(turns).length;
  expect(play(port, ...turns)).toMatchObject({ state: "passed", passedBytes, dependsOnSite });
}

/** Returns what the guest gets. */
function expectRefused(port: number, turns: Turn[], name: string): string {
  const { state, names, passedBytes, refusal } = play(port, ...turns);
  expect([state, names.at(-1)]).toEqual(["refused", name]);
  const sent = joinGuestTurns(turns);
  expect(passedBytes).toBeLessThan(sent.length);
  expect(sent.slice(0, passedBytes)).not.toContain("b.test");
  return refusal;
}

const toHead = (...lines: string[]) => `${lines.join("\r\n")}\r\n\r\n`;
const get = (host: string, ...fields: string[]) =>
  toHead("GET / HTTP/1.1", `Host: ${host}`, ...fields);
const post = (...fields: string[]) => toHead("POST / HTTP/1.1", "Host: a.test", ...fields);
const respond = (status: number, field: string, body = "") => ({
  server: toHead(`HTTP/1.1 ${status} Text`, field) + body,
});
const toChunks = (text: string) => `${text.length.toString(16)}\r\n${text}\r\n0\r\n\r\n`;
const toTinyRecords = (message: string) => message.replaceAll(/./gs, (byte) => toRecord(byte));

const [ALLOWED, OTHER] = [get("a.test"), get("b.test")];
const CHUNKED = "Transfer-Encoding: chunked";
const OK = respond(200, "Content-Length: 2", "ok");
const UPGRADE = get("a.test", "Connection: Upgrade", "Upgrade: websocket");
const SWITCHED = respond(101, "Upgrade: websocket");
const CONNECT = toHead("CONNECT a.test:443 HTTP/1.1", "Host: a.test:443");
const CONNECTED = respond(200, "Via: proxy");
const HTTP2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const H2C = [get("a.test", "Upgrade: h2c"), respond(101, "Upgrade: h2c"), HTTP2];
const [NAME, OTHER_NAME] = [toServerNames("a.test"), toServerNames("b.test")];
const [HELLO, OTHER_HELLO] = [toHello("a.test"), toHello("b.test")];
const RETRY = { server: toRecord(RETRY_REQUEST) };
const CIPHER_CHANGE = toRecord("\x01", 20);
const WARNING = toRecord("\x01\x70", 21);
const ACCESS_DENIED = toRecord("\x02\x31", 21);

describe.each([443, 8443])("TLS on port %i", (port) => {
  test.each<Case>([
    ["a name in capitals with a final dot", toHello("X.A.Test.")],
    ["a hello in records of one byte", toTinyRecords(toHelloMessage(NAME))],
    [
      "a browser's GREASE, large key share and decoy ECH",
      toRecord(
        toHelloMessage(
          toExtension(0x0a0a, ""),
          toExtension(51, "k".repeat(1_200)),
          NAME,
          toExtension(0xfe0d, OTHER_NAME),
          toExtension(23, ""),
        ),
      ),
    ],
    ["early data", HELLO, CIPHER_CHANGE, toRecord("early", 23)],
    ["a second hello", HELLO, RETRY, CIPHER_CHANGE, HELLO, toRecord("data", 23)],
    [
      "the encrypted handshake of TLS 1.2",
      HELLO,
      { server: WARNING + toRecord(SERVER_HELLO) },
      toRecord("\x10key") + CIPHER_CHANGE + toRecord("\x01finished"),
    ],
  ])("passes %s", (_title, ...turns) => expectPassed(port, turns, true));

  test.each<Case>([
    ["a hello", OTHER_HELLO],
    ["records of one byte", toTinyRecords(toHelloMessage(OTHER_NAME))],
    ["a record of SSL 3.0", OTHER_HELLO.replace("\x03\x03", "\x03\0")],
    ["a second hello", HELLO, RETRY, CIPHER_CHANGE, OTHER_HELLO],
    ["a second hello that does not wait", HELLO + toRecord("early", 23) + OTHER_HELLO, RETRY],
    ["the reply to a split retry", HELLO, { server: toTinyRecords(RETRY_REQUEST) }, OTHER_HELLO],
  ])("refuses another name in %s", (_title, ...turns) => {
    expect(expectRefused(port, turns, "b.test")).toBe(ACCESS_DENIED);
  });

  test.each<Case>([
    ["no name", toRecord(toHelloMessage(toExtension(23, "")))],
    ["no extensions", toRecord(toHelloMessage())],
    ["an empty name", toHello("")],
    ["two names", toRecord(toHelloMessage(toServerNames("a.test", "b.test")))],
    ["two lists of names", toRecord(toHelloMessage(NAME, OTHER_NAME))],
    ["a NUL in the name", toHello("b.test\0.a.test")],
    ["too long a name", toHello(`${"x.".repeat(200)}a.test`)],
    ["an extension beyond the hello", toRecord(toHelloMessage(NAME, "\0\x15\0\x09"))],
    ["two hellos in a record", toRecord(toHelloMessage(NAME) + toHelloMessage(OTHER_NAME))],
    ["an alert before the hello", WARNING + OTHER_HELLO],
    ["an empty record before the hello", toRecord("") + OTHER_HELLO],
    ["a hello of 16 MiB", toRecord("\x01\xff\xff\xff")],
    ["HTTP after the hello", HELLO + OTHER],
  ])("refuses %s", (_title, ...turns) => {
    expect(expectRefused(port, turns, "?")).toBe(ACCESS_DENIED);
  });
});

describe.each([80, 8080])("HTTP on port %i", (port) => {
  test.each<Case>([
    ["any spelling of the host", toHead("OPTIONS * HTTP/1.0", "hOST:\t X.A.Test.:8080 ")],
    ["blank lines before requests", `\r\n\n${ALLOWED}\r\n`, OK, ALLOWED],
    ["an absolute target", toHead("GET http://a.test:80?b.test HTTP/1.0")],
    [
      "long lines",
      toHead(`GET /${"p".repeat(9_000)} HTTP/1.1`, `A: ${"é".repeat(9_000)}`, "Host: a.test"),
    ],
    ["a request as a body", post(`Content-Length: ${OTHER.length}`), OTHER, ALLOWED],
    ["a request as a chunk", post(CHUNKED), toChunks(OTHER), ALLOWED],
    ["chunk extensions and trailers", post(CHUNKED), '01;a="\\""\r\nx\r\n0\r\nSum: 1\r\n\r\n'],
    ["the start of a body of 8 GB", post("Content-Length: 8000000000"), "x".repeat(200_000)],
    ["a pipeline of 3,000 requests", ALLOWED.repeat(3_000)],
    ["a WebSocket", UPGRADE, SWITCHED, OTHER],
    [
      "a WebSocket after other responses",
      ALLOWED.replace("GET", "HEAD") + ALLOWED + ALLOWED + UPGRADE + "\x81\0",
      respond(200, "Content-Length: 9"),
      respond(103, "Link: a"),
      respond(200, CHUNKED, toChunks("text")),
      respond(304, "Content-Length: 9"),
      SWITCHED,
    ],
    ["an offer of h2c that the server ignores", get("a.test", "Upgrade: h2c"), OK, ALLOWED],
    ["a tunnel to an allowed site", CONNECT, CONNECTED, HELLO],
  ])("passes %s", (_title, ...turns) => expectPassed(port, turns, true));

  test.each<Case>([
    ["the first request", OTHER],
    ["a request after blank lines", `\r\n\n${OTHER}`],
    ["a request with an unknown method", OTHER.replace("GET", "x-1")],
    ["a request whose method is an SSH banner", OTHER.replace("GET", "SSH-2.0-x")],
    ["a later request", ALLOWED, OK, OTHER],
    ["a pipeline", ALLOWED + OTHER, OK],
    ["a request after a body", post("Content-Length: 1"), "x", OTHER, OK],
    ["a request after chunks", post(CHUNKED), toChunks("x"), OTHER, OK],
    ["an absolute target", toHead("GET http://b.test/ HTTP/1.1", "Host: a.test")],
    ["the Host beside an absolute target", toHead("GET http://a.test/ HTTP/1.1", "Host: b.test")],
    ["CONNECT", ALLOWED, OK, CONNECT.replace("a.test", "b.test")],
    ["a tunnel", CONNECT, CONNECTED, OTHER],
    ["a request after a declined upgrade", UPGRADE + OTHER, OK],
    [
      "a request after a body that resembles an upgrade",
      ALLOWED + UPGRADE + OTHER,
      respond(200, `Content-Length: ${SWITCHED.server.length}`, SWITCHED.server),
      OK,
    ],
  ])("refuses another host in %s", (_title, ...turns) => {
    const body = "templatecenter: the network rules do not allow the site b.test\n";
    expect(expectRefused(port, turns, "b.test")).toMatch(
      new RegExp(`^HTTP/1.1 403 .*Content-Length: ${body.length}\r\n.*\r\n\r\n${body}$`, "s"),
    );
  });

  test.each([
    ["no Host header", toHead("GET / HTTP/1.0")],
    ["several Host headers", get("a.test", "Host: b.test")],
    ["folded or malformed", get("a.test", " b.test")],
    ["folded or malformed", get("a.test", "Host : b.test")],
    ["not a domain", get("b.test:.a.test")],
    ["not a domain", get("b.test, x.a.test")],
    ["not a domain", get("[2001:db8::1]")],
    ["not a domain", toHead("GET http://a.test:1@b.test/ HTTP/1.1", "Host: a.test")],
    ["malformed", toHead(`GET http://a.test:${"0".repeat(300)}@b.test/ HTTP/1.1`, "Host: a.test")],
    ["malformed", get(`a.test${" ".repeat(300)}b.test`)],
    ["malformed", get("a.test\0b.test")],
    ["malformed", ` ${OTHER}`],
    ["malformed", `\r${OTHER}`],
    ["malformed", OTHER.replaceAll(" ", "\t")],
    ["malformed", OTHER.replace("HTTP/1.1", "http/1.2")],
    ["malformed", OTHER.replace(" HTTP/1.1", "")],
    ["CR LF", OTHER.replaceAll("\r", "")],
    ["CR LF", get("a.test", "A: b\rHost: b.test")],
    ["CR LF", post("A: b\nContent-Length: 99")],
    ["ambiguous", post("Content-Length: 99", CHUNKED)],
    ["ambiguous", post("Content-Length: 0", "Content-Length: 99")],
    ["ambiguous", post("Content-Length: +99")],
    ["ambiguous", post("Content-Length: 18446744073709551616")],
    ["ambiguous", post(`${CHUNKED}, identity`)],
    ["ambiguous", post(CHUNKED).replace("1.1", "1.0")],
    ["ambiguous", toHead("CONNECT a.test:80 HTTP/1.1", "Content-Length: 99")],
    ["too long", get("a.test", `A: ${"x".repeat(70_000)}`)],
  ])("refuses request %# with the reason: %s", (reason, request) => {
    expect(expectRefused(port, [request], "?")).toContain(reason);
  });

  test.each([
    "0x9\r\n",
    "9\n",
    "100000000\r\n",
    '9;a="\r\n',
    "1\r\nxy\r\n",
    "0\r\nHost: b.test\r\n",
  ])("resets the connection at the chunk %j", (chunk) =>
    expect(expectRefused(port, [post(CHUNKED), chunk], "?")).toBe(""),
  );

  test("a status 101 counts only as the agreement to an offer", () => {
    expectRefused(port, [ALLOWED, SWITCHED, OTHER], "b.test");
    expectRefused(port, [UPGRADE, respond(101, "Server: echo"), OTHER], "b.test");
  });

  test("a refusal never lands within an earlier response", () => {
    const turns = [ALLOWED + OTHER, respond(200, "Content-Length: 999", "begun")];
    expect(play(port, ...turns)).toMatchObject({ state: "waiting", passedBytes: ALLOWED.length });
    expect(expectRefused(port, [...turns, "x".repeat(70_000)], "b.test")).toBe("");
    expect(play(port, ALLOWED.slice(0, -1)).state).toBe("incomplete");
  });
});

describe("other protocols", () => {
  test.each<Case>([
    ["ssh", "SSH-2.0-OpenSSH_9.2\r\n\0\0\0\x04"],
    ["git", "0025git-upload-pack /a\0host=a.test\0"],
    ["PostgreSQL", "\0\0\0\x08\x04\xd2\x16\x2f"],
    ["Redis", "*1\r\n$4\r\nPING\r\n"],
    ["an inline command of Redis", "GET key\r\n"],
    ["SMTP", { server: "220 ready\r\n" }, "EHLO guest\r\n"],
    ["MySQL with a length that resembles TLS", "\x16\x03\0\x01\x8d\xa6"],
    ["RTSP", toHead("OPTIONS * RTSP/1.0")],
    ["a word without a line end", "ruok"],
    ["a single byte", "\x16"],
    ["an endless word", "x".repeat(140_000)],
    ["plain gRPC", HTTP2],
  ])("%s passes at once on a port of its own", (_title, ...turns) =>
    expectPassed(5000, turns, false),
  );

  test.each<Case>([
    ["the client", "SSH-2.0-OpenSSH_9.2 Debian-2\r\n\0\0", { server: "SSH-2.0-s\r\n" }, "\0"],
    ["the server", { server: "SSH-2.0-s\r\n" }, "SSH-2.0-Go\r\n\0\0"],
  ])("ssh passes on port 443 if %s speaks first", (_title, ...turns) =>
    expectPassed(443, turns, false),
  );

  test.each<Case>([
    ["a NUL", `\0${OTHER}`],
    ["the PROXY protocol", `PROXY UNKNOWN\r\n${OTHER}`],
    ["an SSH banner", `SSH-2.0-x\r\n${OTHER}`, respond(400, "Content-Length: 0")],
    ["an unknown version of records", OTHER_HELLO.replace("\x03", "\x02")],
    ["an error page that comes unasked", respond(408, "Content-Length: 0"), `\0${OTHER}`],
    ["HTTP/2 without TLS", { server: "\0\0\0\x04\0\0\0\0\0" }, HTTP2],
    ["an upgrade to h2c", ...H2C],
  ])("%s does not open the ports 80 and 443", (_title, ...turns) => {
    for (const port of [80, 443]) expectRefused(port, turns, "?");
  });

  test("an upgrade to h2c passes on other ports", () => expectPassed(8080, H2C, true));

  test("the ports 80 and 443 get no byte of a refused request or hello", () => {
    expect([play(80, OTHER).passedBytes, play(443, OTHER_HELLO).passedBytes]).toEqual([0, 0]);
  });
});
