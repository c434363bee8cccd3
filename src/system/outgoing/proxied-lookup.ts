/** Looks names up on a host behind a proxy, whose name servers may never answer for public names. */
import { TIMEOUT } from "node:dns";
import { Resolver, lookup } from "node:dns/promises";
import { readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { errorCode } from "../tls-failures.ts";

const SERVER_MS = 1_000;

async function readHostsFile(name: string): Promise<string[]> {
  const text = await readFile("/etc/hosts", "latin1").catch(() => "");
  return text.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().toLowerCase().split(/\s+/);
    return names.includes(name) ? [address] : [];
  });
}

/**
 * The system's lookup has no time limit, and blocks one of a few threads. So it is only used after
 * a name server has responded.
 * @returns no address if the name is left to the proxy
 */
export async function lookUpBehindProxy(name: string): Promise<readonly string[]> {
  if (isIP(name) !== 0) return [name];
  const isSilent = await new Resolver({ timeout: SERVER_MS, tries: 1 }).resolve4(name).then(
    () => false,
    (error: unknown) => errorCode(error) === TIMEOUT,
  );
  if (isSilent) return readHostsFile(name);
  const found = await lookup(name, { all: true }).catch(() => []);
  return found.map(({ address }) => address);
}
