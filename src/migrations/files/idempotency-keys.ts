import { hash } from "node:crypto";

/**
 * Returns the key under which 0.1.0 has stored a response: a hash of the header alone. No migration
 * can convert such a row, because today's key also has the caller, which the row does not name.
 * @param key the caller and the header, with a space between them
 */
export const toFormerResponseKey = (key: string): string =>
  hash("sha256", key.slice(key.lastIndexOf(" ") + 1), "hex");
