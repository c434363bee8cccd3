/** Gives the host's apt the node's proxy and authorities for one installation. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { rootCertificates } from "node:tls";

export interface AptAccess {
  /** Not options, because a proxy's password would be in the list of processes, and in errors. */
  readonly variables: Readonly<Record<string, string>>;
  /** Those that the node trusts besides the authorities of Node.js; none leaves apt's own. */
  readonly authorities: readonly string[];
}

export interface AptSettings extends Pick<AptAccess, "variables"> {
  readonly options: readonly string[];
}

export async function prepareApt(
  scratch: string,
  { variables, authorities }: AptAccess,
): Promise<AptSettings> {
  if (authorities.length === 0) return { variables, options: [] };
  const path = join(scratch, "authorities.pem");
  await writeFile(path, [...rootCertificates, ...authorities].join("\n"));
  return { variables, options: [`-oAcquire::https::CaInfo=${path}`] };
}
