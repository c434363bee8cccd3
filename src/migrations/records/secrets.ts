/**
 * 0.4.0 and 0.5.0 keep the rules of a secret and its true version in `restricted`, and the highest
 * number in `version`, so that 0.3.0 cannot change the record. 0.5.0 would ignore plain rules.
 */
import type { SecretRecord } from "../../domain/index.ts";

interface StoredSecret extends SecretRecord {
  readonly restricted?: Pick<SecretRecord, "rules" | "version">;
}

export function upgradeSecret(stored: StoredSecret): SecretRecord {
  if (stored.restricted === undefined) return stored;
  const { restricted, ...secret } = stored;
  return { ...secret, ...restricted };
}

export function toPreviousSecret({ rules = [], ...secret }: SecretRecord): StoredSecret {
  if (rules.length === 0) return secret;
  const restricted = { rules, version: secret.version };
  return { ...secret, version: Number.MAX_SAFE_INTEGER, restricted };
}
