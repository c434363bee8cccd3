/** Reads public keys for signatures, as `cosign generate-key-pair` and openssl write them. */
import { createPublicKey, type KeyObject } from "node:crypto";
import { AppError } from "../domain/core.ts";
import { readTextFile } from "./text-file.ts";

const BLOCK = /-----BEGIN ([A-Z ]+)-----[^]*?-----END \1-----/g;
const PUBLIC = /^(?:RSA )?PUBLIC KEY$/;
const LEAST_RSA_BITS = 2_048;

/**
 * @param setting names the configuration's key in errors
 * @throws AppError config_invalid
 */
export async function readPublicKeys(setting: string, path: string): Promise<KeyObject[]> {
  const invalid = (why: string, cause?: unknown) =>
    new AppError("config_invalid", `${setting}: ${path}${why}`, { cause });
  const text = await readTextFile(path, `${setting}:`, "config_invalid");
  const blocks = [...text.replaceAll(/\r\n?/g, "\n").matchAll(BLOCK)];
  // Node.js would derive the public key, but a private key does not belong on this host.
  if (blocks.some(([, kind = ""]) => kind.endsWith("PRIVATE KEY"))) {
    throw invalid(" holds a private key: name the public one, such as cosign.pub");
  }
  const keys = blocks.filter(([, kind = ""]) => PUBLIC.test(kind));
  if (keys.length === 0) throw invalid(" holds no PEM public key");
  return keys.map(([block], index) => {
    let key: KeyObject;
    try {
      key = createPublicKey(block);
    } catch (cause) {
      throw invalid(`: key ${index + 1} is not valid`, cause);
    }
    const problem = findProblem(key);
    if (problem !== undefined) throw invalid(problem);
    return key;
  });
}

function findProblem({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): string | undefined {
  if (asymmetricKeyType === "ec" || asymmetricKeyType === "ed25519") return undefined;
  if (asymmetricKeyType !== "rsa") {
    return ` has a key of type ${asymmetricKeyType ?? "unknown"}: ECDSA, RSA and Ed25519 are supported`;
  }
  const bits = asymmetricKeyDetails?.modulusLength ?? 0;
  return bits < LEAST_RSA_BITS ? ` has an RSA key of ${bits} bits, which is too short` : undefined;
}
