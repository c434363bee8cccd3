import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import { decodeJoinToken, encodeJoinToken } from "../../../../src/gossip/members/join-token.ts";

const hash = (text: string) => createHash("sha256").update(text).digest("hex");
const token = {
  cluster_id: "c1",
  psk: "A".repeat(43),
  token_id: "t1",
  secret: "s".repeat(32),
  addresses: ["/ip4/10.0.0.1/tcp/7331/p2p/12D3KooW"],
  expires_at: "2027-01-15T08:00:00.000Z",
};

test("a token can be decoded again, and each kind of damage is named", () => {
  const text = encodeJoinToken(token, hash);
  expect(decodeJoinToken(` ${text}\n`, hash)).toEqual(token);
  expect(() => decodeJoinToken(text.slice(0, -9), hash)).toThrow(/incomplete/);
  expect(() => decodeJoinToken("hello", hash)).toThrow(/not a join token/);
  expect(() => decodeJoinToken(text.replace("tcj1.", "tcj2."), hash)).toThrow(/newer format/);
});

describe("a token that was copied", () => {
  const text = encodeJoinToken(token, hash);
  const wrapped = (width: number, mark = "\n") =>
    text.replace(new RegExp(`(.{${width}})`, "g"), `$1${mark}`);

  test.each([
    ["from a terminal that wraps", wrapped(80)],
    ["from a file with CRLF", wrapped(76, "\r\n")],
    ["from a quoted mail", wrapped(72).replaceAll(/^/gm, "> ")],
    ["from an answer to a quoted mail", wrapped(72).replaceAll(/^/gm, "> >> ")],
    ["from a mail's source", wrapped(72, "=\r\n")],
    ["from a script", wrapped(72, "\\\n")],
    ["in quotes", `"${text}"`],
    ["in typographic quotes", `“${text}”`],
    ["in backticks", `\`${text}\``],
    ["with a full stop", `${text}.`],
    ["with a byte-order mark", `\ufeff${text}`],
    ["with zero-width spaces", wrapped(50, "\u200b")],
    ["with its command", `$ templatecenter cluster join ${text} --discard`],
  ])("%s is read", (_how, copied) => {
    expect(decodeJoinToken(copied, hash)).toEqual(token);
  });

  test.each([
    ["cut", text.slice(0, 60), "cut after 60 characters"],
    ["cut within its checksum", text.slice(0, -2), "cut after"],
    ["in upper case", text.toUpperCase(), "upper and lower case was changed"],
    ["in lower case", text.toLowerCase(), "upper and lower case was changed"],
    ["mistyped", text.replace("eyJ", "eyJx"), "mistyped"],
  ])("%s is refused with the reason", (_how, copied, reason) => {
    expect(() => decodeJoinToken(copied, hash)).toThrow(reason);
  });
});
