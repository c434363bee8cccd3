/** Guards the use of xsalsa20's private method against a new version of the package. */
import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { warmCipher } from "../../../../src/gossip/libp2p/warm-cipher.ts";

type Create = (nonce: Uint8Array, key: Uint8Array) => { update(input: Uint8Array): Uint8Array };

test("connections that encrypt large pieces in turn do not exhaust the cipher's memory", () => {
  warmCipher();
  const create = createRequire(import.meta.url)("xsalsa20") as Create;
  const ciphers = Array.from({ length: 20 }, () => create(new Uint8Array(24), new Uint8Array(32)));
  const piece = new Uint8Array(4 * 1024 * 1024);
  expect(() => ciphers.forEach((cipher) => cipher.update(piece))).not.toThrow();
});
