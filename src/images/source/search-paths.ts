/** Paths in which docker, podman and the system store logins and certificates for registries. */
import { homedir } from "node:os";
import { join } from "node:path";
import type { LoginPaths } from "./credentials.ts";
import type { TrustPaths } from "./trust.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** Bundles of Debian, Fedora, SUSE and Alpine. */
const SYSTEM_BUNDLES = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

const isGiven = (path: string | undefined): path is string => path !== undefined && path !== "";
const homeDir = (environment: Environment): string => environment["HOME"] || homedir();
const configDir = (environment: Environment): string =>
  environment["XDG_CONFIG_HOME"] || join(homeDir(environment), ".config");

/** @param required file that the operator has named, which comes first; blank for none */
export function loginPaths(environment: Environment, required: string): LoginPaths {
  const docker = environment["DOCKER_CONFIG"] || join(homeDir(environment), ".docker");
  const runtime = environment["XDG_RUNTIME_DIR"];
  const files = [
    required,
    environment["REGISTRY_AUTH_FILE"],
    join(docker, "config.json"),
    runtime ? join(runtime, "containers/auth.json") : undefined,
    // Podman's path for users without a session, such as those of services.
    `/run/containers/${process.getuid?.() ?? 0}/auth.json`,
    join(configDir(environment), "containers/auth.json"),
    join(homeDir(environment), ".dockercfg"),
  ].filter(isGiven);
  return { files: [...new Set(files)], ...(required === "" ? {} : { required }) };
}

/** The daemon's settings of these names. */
export interface TrustConfig {
  readonly ca_file: string;
  readonly registry_ca_file: string;
}

/** For servers other than registries, which must not get the client certificates of those. */
export const serverTrustPaths = (environment: Environment, config: TrustConfig): TrustPaths => ({
  ...trustPaths(environment, config),
  hostDirs: [],
});

export function trustPaths(
  environment: Environment,
  { ca_file, registry_ca_file: caFile }: TrustConfig,
): TrustPaths {
  const { SSL_CERT_FILE, NODE_EXTRA_CA_CERTS } = environment;
  const named = [ca_file, SSL_CERT_FILE, NODE_EXTRA_CA_CERTS].filter(isGiven);
  const config = configDir(environment);
  return {
    ...(caFile === "" ? {} : { caFile }),
    systemFiles: [...named, ...SYSTEM_BUNDLES],
    hostDirs: [
      "/etc/docker/certs.d",
      "/etc/containers/certs.d",
      join(config, "docker/certs.d"),
      join(config, "containers/certs.d"),
    ],
  };
}
