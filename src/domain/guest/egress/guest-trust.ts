/**
 * The files and variables by which a guest's programs trust the authorities of their project and node.
 */
import { type StoredEgress, toSecretVariable } from "./egress.ts";
import type { GuestTrust } from "../agent/guest-access.ts";

/** In the guest's memory, so that a build leaves nothing, and a read-only root is no obstacle. */
export const TRUST_DIR = "/dev/.trust";
export const JAVA_TRUST_STORE = `${TRUST_DIR}/cacerts`;

/** Each replaces its programs' authorities, so the file also has those of the image. */
const BUNDLE_VARIABLES = [
  ...["SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE", "PIP_CERT"],
  ...["AWS_CA_BUNDLE", "CARGO_HTTP_CAINFO", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"],
];
/** Each adds to its program's authorities. */
const EXTRA_VARIABLES = ["NODE_EXTRA_CA_CERTS", "DENO_CERT"];

const APT_VARIABLE = `APT_CONFIG=${TRUST_DIR}/apt.conf`;
const FILE_VARIABLES = [
  ...BUNDLE_VARIABLES.map((name) => `${name}=${TRUST_DIR}/bundle.pem`),
  ...EXTRA_VARIABLES.map((name) => `${name}=${TRUST_DIR}/extra.pem`),
];
export const TRUST_VARIABLES = [APT_VARIABLE, ...FILE_VARIABLES];

/** @param env `KEY=VALUE` of the image and the request */
function findTrustPaths(env: readonly string[]): GuestTrust {
  const readValues = (names: readonly string[]) => [
    ...new Set(
      names.flatMap(
        (name) =>
          env.findLast((variable) => variable.startsWith(`${name}=`))?.slice(name.length + 1) ?? [],
      ),
    ),
  ];
  return {
    bundleFiles: readValues(BUNDLE_VARIABLES),
    extraFiles: readValues(EXTRA_VARIABLES),
    javaHomes: readValues(["JAVA_HOME"]),
    programFolders: readValues(["PATH"]).flatMap((path) => path.split(":")),
  };
}

interface TrustingGuest {
  readonly env: readonly string[];
  readonly trust?: GuestTrust;
}

/** @param env `KEY=VALUE` of the image and the request */
export function toGuestEgress(
  { certificate, secrets, ports }: StoredEgress,
  env: readonly string[],
): TrustingGuest & { readonly redirectedPorts: readonly number[] } {
  if (certificate === undefined) return { env, redirectedPorts: ports };
  return {
    env: [
      APT_VARIABLE,
      ...env,
      ...FILE_VARIABLES,
      ...secrets.map((secret) => `${toSecretVariable(secret)}=${secret.placeholder}`),
    ],
    redirectedPorts: ports,
    trust: { certificate, ...findTrustPaths(env) },
  };
}

/** Adds no variables: commands get them once the files exist, and the guest's own values win. */
export const withNodeCertificates = <Guest extends TrustingGuest>(
  guest: Guest,
  nodeCertificates: readonly string[],
): Guest =>
  nodeCertificates.length === 0
    ? guest
    : { ...guest, trust: { ...(guest.trust ?? findTrustPaths(guest.env)), nodeCertificates } };

/**
 * For a step of a build, which must leave Java's own stores as they are. Java prints a line about
 * this variable, so sandboxes do without it. The step's own options come last, and win.
 */
export function withJavaTrustStore(env: readonly string[]): string[] {
  const prefix = "JAVA_TOOL_OPTIONS=";
  const own = env.findLast((variable) => variable.startsWith(prefix))?.slice(prefix.length) ?? "";
  return [...env, `${prefix}-Djavax.net.ssl.trustStore=${JAVA_TRUST_STORE} ${own}`.trimEnd()];
}
