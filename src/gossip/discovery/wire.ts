/**
 * The channel between holders of the cluster's secret, on the members' port. Both sides send the
 * greeting, and then use TLS for one request and its response.
 */
import { constants, scrypt } from "node:crypto";
import type { Duplex } from "node:stream";
import type { SecureContextOptions } from "node:tls";
import { createChannelSplitter, decodeFrame, frameHead, type Frame } from "../channels/frames.ts";

/**
 * Both sides of a connection of libp2p begin with a random nonce. The greeting has the same length
 * of 24 bytes, so neither protocol waits for the other, or is mistaken for it.
 */
export const GREETING = Buffer.from("templatecenter/secret/1\n");

/** The pre-shared key authenticates both sides, and the key exchange gives forward secrecy. */
export const TLS: SecureContextOptions = {
  ciphers: "ECDHE-PSK-CHACHA20-POLY1305",
  ecdhCurve: "X25519",
  // Node supports pre-shared keys only up to this version.
  maxVersion: "TLSv1.2",
  // A resumed session would prove a former secret.
  secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
  // Saves loading the system's certificates.
  ca: [],
};

const MAX_BODY_BYTES = 256 * 1024;

/** Nodes share nothing but the secret, so the salt is fixed. */
const SALT = "templatecenter cluster secret 1";
const SCRYPT = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 } as const;

/** Stretches the secret, because the other side of a handshake can test guesses offline. */
export const deriveKey = (secret: string): Promise<Buffer> =>
  new Promise((resolve, reject) =>
    scrypt(secret, SALT, 32, SCRYPT, (error, key) => (error ? reject(error) : resolve(key))),
  );

/** Reads until `take` returns a value or throws, and pauses the stream. */
function readUntil<T>(stream: Duplex, take: (bytes: Buffer) => T | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const finish = () => stream.off("data", onData).off("close", onClose).pause();
    const onClose = () => reject(stream.errored ?? new Error("the connection was closed"));
    const onData = (bytes: Buffer) => {
      try {
        const value = take(bytes);
        if (value === undefined) return;
        resolve(value);
      } catch (error) {
        reject(error instanceof Error ? error : new Error(String(error)));
      }
      finish();
    };
    if (stream.destroyed) return onClose();
    stream.on("data", onData).once("close", onClose).resume();
  });
}

/** Returns at least as many bytes as the greeting has. */
export function readOpening(stream: Duplex): Promise<Buffer> {
  let opening = Buffer.alloc(0);
  return readUntil(stream, (bytes) => {
    opening = Buffer.concat([opening, bytes]);
    return opening.length >= GREETING.length ? opening : undefined;
  });
}

/** @throws RangeError for a frame over the limit */
export function readFrame(stream: Duplex): Promise<Frame> {
  const frames = createChannelSplitter(MAX_BODY_BYTES);
  return readUntil(stream, (bytes) => {
    const [first] = [...frames.read(bytes)];
    return first && decodeFrame(first);
  });
}

export const encodeFrame = (kind: number, body: Uint8Array): Buffer =>
  Buffer.concat([frameHead(kind, 0, body.length), body]);
