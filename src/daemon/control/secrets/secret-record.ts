/**
 * The stored form of a secret. 0.3.0 reads these records but knows no rules, so it must be able
 * neither to decrypt a secret with rules, nor to give it a value that it can decrypt.
 */
import {
  type Encrypted,
  type SecretInfo,
  type SecretRecord,
  secretSchema,
} from "../../../domain/index.ts";

/** 0.3.0 raises `version` with each new value, and refuses to write a number above this one. */
const LAST_VERSION = Number.MAX_SAFE_INTEGER;

export const describeSecret = (record: SecretRecord): SecretInfo =>
  secretSchema.parse({ ...record, ...record.restricted });

export function toSecretRecord(info: SecretInfo, encrypted: Encrypted): SecretRecord {
  const { rules = [], ...rest } = info;
  return rules.length === 0
    ? { ...rest, encrypted }
    : { ...rest, encrypted, version: LAST_VERSION, restricted: { rules, version: info.version } };
}

/** With the hosts and the rules, so that an edited backup does not send the value elsewhere. */
export function toSecretPurpose({ project, secret_id, hosts, rules = [] }: SecretInfo): unknown[] {
  const scopes = rules.map((one) => [one.action, one.methods, one.scheme, one.host, one.path]);
  return ["secret", project, secret_id, hosts, ...scopes];
}
