/** Gives each sandbox of a snapshot its own names, time and randomness. */
import { createHash } from "node:crypto";
import { type Clock, type GuestOptions, type Random, toSubnetAddress } from "../../domain/index.ts";
import { ENTROPY_BYTES } from "../guest/guest-agent.ts";
import { listNameServers } from "../network/name-servers.ts";
import type { GuestIdentity } from "./agent-connection.ts";

/** Name of every guest in addition to its own, also while its template boots. */
const COMMON_NAME = "sandbox";
/** Longest part of a host name. */
const NAME_LENGTH = 63;

/** The files that `IDENTITY_FILES` of ../guest/guest-init.ts names. */
function identityFiles(
  hostName: string,
  sandboxId: string,
  options: GuestOptions,
  subnet: string | undefined,
): Record<string, string> {
  const { hosts = [], dns = [], dns_search = [], dns_options = [] } = options;
  const toLine = (key: string, words: readonly string[]) =>
    words.length === 0 ? "" : `${key} ${words.join(" ")}\n`;
  const names = hostName === COMMON_NAME ? COMMON_NAME : `${hostName} ${COMMON_NAME}`;
  const fullName = options.domain_name === undefined ? "" : `${hostName}.${options.domain_name} `;
  // Clients send `host-gateway` as the host's address in the default range.
  const locate = (address: string) =>
    address === toSubnetAddress("host") ? toSubnetAddress("host", subnet) : address;
  const machineId = createHash("sha256").update(`templatecenter ${sandboxId}`).digest("hex");
  return {
    hostname: `${hostName}\n`,
    hosts:
      `127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n` +
      hosts.map(({ name, address }) => `${locate(address)}\t${name}\n`).join("") +
      `${toSubnetAddress("guest", subnet)}\t${fullName}${names}\n`,
    "resolv.conf":
      (dns.length > 0 ? dns : listNameServers(subnet))
        .map((address) => `nameserver ${address}\n`)
        .join("") +
      toLine("search", dns_search) +
      toLine("options", dns_options),
    "machine-id": `${machineId.slice(0, 32)}\n`,
  };
}

/**
 * @param sandboxId absent for a guest that boots for a template
 * @param subnet the guest's range; absent for the default
 */
export function createIdentity(
  sandboxId: string | undefined,
  subnet: string | undefined,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  options: GuestOptions = {},
): GuestIdentity {
  const hostName =
    options.hostname ?? (sandboxId?.slice(0, NAME_LENGTH).replace(/-+$/, "") || COMMON_NAME);
  return {
    epochMs: clock.now(),
    entropy: random.bytes(ENTROPY_BYTES),
    hostName,
    isNameChosen: options.hostname !== undefined,
    files: identityFiles(hostName, sandboxId ?? "", options, subnet),
  };
}

/** Gives a guest new entropy, and leaves its time and its names as they are. */
export const createReseed = (random: Random): GuestIdentity => ({
  epochMs: 0,
  entropy: random.bytes(ENTROPY_BYTES),
  hostName: "",
  files: {},
});
