/** What `doctor` says about the node's outgoing connections. Loaded at its first use. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import {
  errorText,
  visibleText,
  type Finding,
  classifyAddress,
  isAddressIn,
} from "../../domain/index.ts";
import { readCertificates } from "../../system/certificates.ts";
import { DEFAULT_CA_FILE, type Config } from "../host/config.ts";
import type { TrustConfig } from "../../images/source/search-paths.ts";
import { listAttachedNetworks } from "../host/attached-networks.ts";
import { guestNetworkMode } from "../host/guest-network.ts";
import type { DaemonDeps } from "./deps.ts";
import { checkProxies } from "./proxy-check.ts";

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
  const doubtful = all.filter((certificate) => !lasting.includes(certificate));
  const [first = "", ...others] = (doubtful.length > 0 ? doubtful : all).map(describe);
  const detail = `${path}: ${first}${others.length > 0 ? `, and ${others.length} more` : ""}`;
  if (doubtful.length === 0) return { check, result: "ok", detail };
  return { check, result: valid.length > 0 ? "warn" : "fail", detail, fix };
}

/** Checks the files with the node's own certificate authorities, if their settings are in use. */
export function checkAuthorities(config: TrustConfig, now: number): Promise<Finding[]> {
  const isUsed = (path: string) => path !== "" && (path !== DEFAULT_CA_FILE || existsSync(path));
  const keys = (["ca_file", "registry_ca_file"] as const).filter((key) => isUsed(config[key]));
  return Promise.all(keys.map((key) => checkFile(key, config[key], now)));
}

/**
 * Warns of a Kubernetes cluster whose Services have public addresses. A pod
 * knows only one address of the Services' range, so the node cannot deny that range itself.
 */
function checkServiceRange(config: Config, environment: NodeJS.ProcessEnv): Finding[] {
  const address = environment["KUBERNETES_SERVICE_HOST"] ?? "";
  if (classifyAddress(address) !== "public" || guestNetworkMode(config) !== "internet") return [];
  if (isAddressIn(address, [...config.guest_network_deny, ...listAttachedNetworks()])) return [];
  return [
    {
      check: "service range",
      result: "warn",
      detail: `guests may reach the Services of Kubernetes, because ${address} (KUBERNETES_SERVICE_HOST) counts as public`,
      fix: "add the cluster's ranges for Services and pods to guest_network_deny; see docs/operate/kubernetes.md",
    },
  ];
}

/** @param url of a server whose way is checked as well */
export async function checkOutgoing(
  { config, clock, log }: Pick<DaemonDeps, "config" | "clock" | "log">,
  url: string | undefined,
): Promise<Finding[]> {
  const authorities = await checkAuthorities(config, clock.now());
  const proxies = await checkProxies({ config, log }, process.env, url);
  return [...proxies, ...authorities, ...checkServiceRange(config, process.env)];
}
