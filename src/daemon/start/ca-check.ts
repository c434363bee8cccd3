/** What `doctor` says about the files with the node's own certificate authorities. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { errorText, visibleText, type Finding } from "../../domain/index.ts";
import { readCertificates } from "../../system/certificates.ts";
import { DEFAULT_CA_FILE } from "../host/config.ts";
import type { TrustConfig } from "../../images/source/search-paths.ts";

const RENEWAL_MS = 30 * 86_400_000;

function describeAuthority(pem: string) {
  const { subject = "", validFrom, validTo } = new X509Certificate(pem) as Partial<X509Certificate>;
  const [from, until] = [new Date(validFrom ?? 0), new Date(validTo ?? 0)];
  return { name: visibleText(subject.split("\n").at(-1) ?? ""), from, until };
}

async function checkFile(check: string, path: string, now: number): Promise<Finding> {
  const fix = "put the present certificate of the CA into that file; no restart is needed";
  let all;
  try {
    all = (await readCertificates(check, path)).map(describeAuthority);
  } catch (error) {
    return { check, result: "fail", detail: errorText(error).replace(`${check}: `, ""), fix };
  }
  const valid = all.filter(({ from, until }) => +from <= now && now < +until);
  const lasting = valid.filter(({ until }) => +until - now > RENEWAL_MS);
  const describe = ({ name, from, until }: (typeof all)[number]) =>
    +from > now
      ? `${name} is not valid before ${from.toISOString()}`
      : `${name} ${+until > now ? "is valid until" : "has expired at"} ${until.toISOString()}`;
  const doubtful = all.filter((one) => !lasting.includes(one));
  const [first = "", ...others] = (doubtful.length > 0 ? doubtful : all).map(describe);
  const detail = `${path}: ${first}${others.length > 0 ? `, and ${others.length} more` : ""}`;
  if (doubtful.length === 0) return { check, result: "ok", detail };
  return { check, result: valid.length > 0 ? "warn" : "fail", detail, fix };
}

/** Reports nothing about a setting that is not in use. */
export function checkAuthorities(config: TrustConfig, now: number): Promise<Finding[]> {
  const isUsed = (path: string) => path !== "" && (path !== DEFAULT_CA_FILE || existsSync(path));
  const keys = (["ca_file", "registry_ca_file"] as const).filter((key) => isUsed(config[key]));
  return Promise.all(keys.map((key) => checkFile(key, config[key], now)));
}
