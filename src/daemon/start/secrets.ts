/** Files that only the daemon may read: API token, registry logins, registries' CAs. */
import { createHash } from "node:crypto";
import { isIPv4 } from "node:net";
import {
  AppError,
  imagePolicy,
  parseBearerToken,
  parseRegistryMirror,
  type PolicyConfig,
} from "../../domain/index.ts";
import { loginPaths, trustPaths, type TrustConfig } from "../../images/source/search-paths.ts";
import { readProxies, toProxyVariables, type ProxyConfig } from "../../system/outgoing/proxies.ts";
import type { SourceOptions } from "../../images/source/source.ts";
import { readCertificates } from "../../system/certificates.ts";
import type { Config } from "../host/config.ts";
import { readTextFile } from "../../system/text-file.ts";
import type { AuthToken } from "../http/kit/ports.ts";
import { guardRequest } from "../proxy/request-guard.ts";
import type { NodeDenials } from "../proxy/request-rules.ts";

const isLoopback = (host: string): boolean =>
  host === "localhost" || host === "::1" || (isIPv4(host) && host.startsWith("127."));

/** @throws AppError config_invalid if tokens would cross a network unencrypted, and nobody has chosen that */
export function checkTransport(config: Config): void {
  const hasCertificate = config.tls_cert_file !== "" || config.tls_key_file !== "";
  if (hasCertificate || config.allow_plain_http || isLoopback(config.listen.host)) return;
  throw new AppError(
    "config_invalid",
    `listen = ${config.listen.host}: beyond loopback, plain HTTP would expose tokens and data: ` +
      "set tls_cert_file and tls_key_file, or allow_plain_http = true if a proxy serves HTTPS or " +
      "the network is trusted",
  );
}

/**
 * Reads and hashes the API token, or both during a replacement.
 * Only on loopback can the daemon identify callers without a token.
 * @throws AppError config_invalid
 */
export async function readTokens(config: Config): Promise<AuthToken[]> {
  if (config.api_token_file === "") {
    if (isLoopback(config.listen.host)) return [];
    throw new AppError(
      "config_invalid",
      `listen = ${config.listen.host}: an address beyond loopback needs api_token_file`,
    );
  }
  const key = "api_token_file:";
  const text = await readTextFile(config.api_token_file, key, "config_invalid");
  const lines = text.split(/[\r\n]/).filter((line) => line.trim() !== "");
  const hasTwo = lines.length === 2 && !lines.some((line) => line.trim().startsWith("#"));
  return (hasTwo ? lines : [text]).map((written) => {
    const token = parseBearerToken(written, `${key} ${config.api_token_file}`);
    if (token.length < 16) {
      throw new AppError("config_invalid", `${key} the token has fewer than 16 characters`);
    }
    return { name: "api", sha256: createHash("sha256").update(token).digest("hex") };
  });
}

/**
 * Returns the paths of registry logins and certificates, insecure registries and the image policy.
 * The files are read at each pull, so that a new login needs no restart.
 * @throws AppError config_invalid if `registry_ca_file` has no certificate
 */
export async function sourceOptions(
  config: Pick<
    Config,
    "registry_auth_file" | "registry_mirrors" | "insecure_registries" | "guest_dir"
  > &
    TrustConfig &
    ProxyConfig &
    PolicyConfig &
    NodeDenials,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): Promise<SourceOptions> {
  const { registry_ca_file: caFile, registry_auth_file: authFile } = config;
  if (caFile !== "") await readCertificates("registry_ca_file", caFile);
  return {
    insecureRegistries: config.insecure_registries,
    mirrors: config.registry_mirrors.map(parseRegistryMirror),
    logins: {
      ...loginPaths(environment, authFile),
      helperVariables: toProxyVariables(config, environment),
    },
    trust: trustPaths(environment, config),
    proxies: readProxies(config, environment),
    createGuard: (limits) => (request) => guardRequest({ ...limits, node: config }, request),
    policy: imagePolicy(config),
    async readBusybox(architecture) {
      const { readGuestBusybox } = await import("../../runtime/guest/guest-busybox.ts");
      return readGuestBusybox(config.guest_dir, architecture);
    },
  };
}
