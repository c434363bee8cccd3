/**
 * Decides what the daemon may read and call for a project. It runs with the operator's rights and
 * in the operator's network, so a project gets only public addresses and what its record lists.
 */
import { classifyAddress, isAddressIn } from "../base/address-classes.ts";
import type { Project } from "./project.ts";

export type ProjectReach = Pick<
  Project,
  "name" | "image_paths" | "private_addresses" | "registry_logins" | "network"
>;

/** The parts of a URL that name its server. */
interface Server {
  readonly protocol: string;
  readonly hostname: string;
  /** Blank for the protocol's default. */
  readonly port: string;
}

/** Reports whether the operator has listed the server by its name, whatever address that has. */
export function isListedServer(
  { private_addresses = [] }: Pick<ProjectReach, "private_addresses">,
  server: Server,
): boolean {
  const port = server.port || (server.protocol === "https:" ? "443" : "80");
  const names = [server.hostname, `${server.hostname}:${port}`];
  return private_addresses.some((listed) => names.includes(listed.toLowerCase()));
}

/**
 * Returns why the daemon must not connect to the address for this project. Undefined if it may, and
 * for a host name. The reason does not quote the address, which a name may have been resolved to.
 * @param attached the host's own networks, which are local although their addresses are public
 */
export function whyRefusedAddress(
  reach: ProjectReach,
  address: string,
  attached: readonly string[] = [],
): string | undefined {
  const found = classifyAddress(address) ?? "public";
  const kind = found === "public" && isAddressIn(address, attached) ? "local" : found;
  if (kind === "public" || isAddressIn(address, reach.private_addresses ?? [])) return undefined;
  const command = `project update ${reach.name} --allow-address HOST:PORT`;
  return `has a ${kind} address, which only an operator can allow: ${command}`;
}

/** Reports whether the path is one of the folders, or below one. All must be normalised. */
export const isBelowAny = (path: string, folders: readonly string[]): boolean =>
  folders.some((folder) => `${path}/`.startsWith(folder.endsWith("/") ? folder : `${folder}/`));
