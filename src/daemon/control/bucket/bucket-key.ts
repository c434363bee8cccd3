/** Encrypts objects and hides their names, with keys derived from the cluster's secret. */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import type { Random } from "../../../domain/index.ts";

const CIPHER = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** Encrypts the parts of one object. No other object has the same key. */
export interface ObjectCipher {
  encrypt(...parts: readonly Uint8Array[]): Buffer;
  /** @returns undefined if the bytes were changed, or belong to another object or key */
  decrypt(bytes: Uint8Array): Buffer | undefined;
}

export class BucketKey {
  /** Reveals nothing about the secret. */
  readonly id: string;
  readonly #forNames: Buffer;
  readonly #forObjects: Buffer;
  readonly #random: Pick<Random, "bytes">;

  /** @param secret at least 32 random bytes */
  constructor(secret: Uint8Array, random: Pick<Random, "bytes">) {
    const derive = (purpose: string) =>
      Buffer.from(hkdfSync("sha256", secret, "", `templatecenter bucket 1 ${purpose}`, 32));
    this.id = derive("id").toString("hex", 0, 8);
    this.#forNames = derive("names");
    this.#forObjects = derive("objects");
    this.#random = random;
  }

  /** Equal texts get equal names, but a name cannot be tested against a guess without the key. */
  hide(text: string): string {
    return createHmac("sha256", this.#forNames).update(text).digest("hex").slice(0, 32);
  }

  cipherFor(objectName: string): ObjectCipher {
    const key = createHmac("sha256", this.#forObjects).update(objectName).digest();
    return {
      encrypt: (...parts) => {
        const nonce = this.#random.bytes(NONCE_BYTES);
        const cipher = createCipheriv(CIPHER, key, nonce);
        const body = parts.map((part) => cipher.update(part));
        return Buffer.concat([nonce, ...body, cipher.final(), cipher.getAuthTag()]);
      },
      decrypt(bytes) {
        if (bytes.length < NONCE_BYTES + TAG_BYTES) return undefined;
        const decipher = createDecipheriv(CIPHER, key, bytes.subarray(0, NONCE_BYTES));
        decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
        const plain = decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES));
        try {
          decipher.final();
          return plain;
        } catch {
          return undefined;
        }
      },
    };
  }
}
