/** TLS settings that both ends of a data channel share. */

/**
 * Only suites with a pre-shared key: there are no certificates. These suites have no key exchange
 * of their own. Recorded traffic still cannot be decrypted later, because each key is made for one
 * connection, travels over the members' own encrypted one, and is stored nowhere.
 */
export const TLS = {
  ciphers: "PSK-AES128-GCM-SHA256:PSK-AES256-GCM-SHA384:PSK-CHACHA20-POLY1305",
  // Node supports pre-shared keys only up to this version.
  maxVersion: "TLSv1.2",
} as const;

/** A data channel is closed after this long without traffic. */
export const IDLE_MS = 30_000;
