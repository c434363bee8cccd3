/** The filter's site check as a program with sanitizers, and TLS messages for it. Texts are Latin-1. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { SANITIZERS, SOURCES } from "../../scripts/lib/native.mjs";

/** What the guest or the server sends. */
export type Turn = string | { readonly server: string };

/** The program allows `a.test` and `*.a.test`. */
export function compileSiteCheck(program: string): string {
  const own = join(SOURCES, "../test/fixtures/site-check.c");
  const sources = [own, "site-check.c", "site-tls.c", "site-http.c"];
  const cwd = join(SOURCES, "host/netfilter");
  execFileSync("gcc", [...SANITIZERS, "-o", program, ...sources], { cwd });
  return program;
}

function formatNumber(width: number, value: number): string {
  const bytes = Buffer.alloc(width);
  bytes.writeUIntBE(value, 0, width);
  return bytes.toString("latin1");
}

const withLength = (width: number, text: string) => formatNumber(width, text.length) + text;

export function encodeConversation(port: number, turns: readonly Turn[]): Buffer {
  const parts = turns.map((turn) =>
    typeof turn === "string" ? `\0${withLength(4, turn)}` : `\x01${withLength(4, turn.server)}`,
  );
  return Buffer.from(withLength(4, formatNumber(2, port) + parts.join("")), "latin1");
}

export function parseOutcome(line: string) {
  const [state, passed, refusal = "", isWithoutSite, ...names] = line.trimEnd().split(" ");
  return {
    state,
    passedBytes: Number(passed),
    refusal: Buffer.from(refusal, "hex").toString("latin1"),
    dependsOnSite: isWithoutSite === "0",
    /** What the judge was asked, with `?` for an unknown site. */
    names,
  };
}

export const toRecord = (data: string, type = 22): string =>
  `${formatNumber(1, type)}\x03\x03${withLength(2, data)}`;

export const toExtension = (type: number, data: string): string =>
  formatNumber(2, type) + withLength(2, data);

export const toServerNames = (...names: string[]): string =>
  toExtension(0, withLength(2, names.map((name) => `\0${withLength(2, name)}`).join("")));

export function toHelloMessage(...extensions: string[]): string {
  const fixed = `\x03\x03${"r".repeat(32)}\0\0\x02\x13\x01\x01\0`;
  return `\x01${withLength(3, fixed + withLength(2, extensions.join("")))}`;
}

export const toHello = (name: string): string => toRecord(toHelloMessage(toServerNames(name)));

const toServerHello = (random: string) => `\x02${withLength(3, `\x03\x03${random}\0\x13\x01\0`)}`;

export const SERVER_HELLO = toServerHello("s".repeat(32));
export const RETRY_REQUEST = toServerHello(
  createHash("sha256").update("HelloRetryRequest").digest().toString("latin1"),
);
