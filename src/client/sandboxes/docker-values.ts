/** Reads the values of docker's options `--add-host`, `--link` and `--ulimit`. */

/**
 * The node's loopback, as guests see it; the daemon moves it into a guest's own range. The network
 * rules decide whether a guest reaches it.
 */
export const HOST_GATEWAY = "10.0.2.2";

/** Reads `--add-host`: `NAME:ADDRESS` or `NAME=ADDRESS`, of which the address may have colons. */
export function parseExtraHost(text: string) {
  const [name = "", ...parts] = text.split(/[:=]/);
  const address = parts.join(":");
  return { name, address: address === "host-gateway" ? HOST_GATEWAY : address };
}

/**
 * Reads docker's `--link`. Takes `NAME`, `NAME:ALIAS`, and `/NAME:/CONTAINER/ALIAS` as `inspect`
 * shows it.
 */
export function parseLink(text: string): { name: string; alias: string } {
  const [first = "", ...rest] = text.split(":");
  const name = first.replace(/^\//, "");
  return { name, alias: rest.join(":").replace(/^.*\//, "") || name };
}

/** Reads `--ulimit`: `NAME=SOFT[:HARD]`. The daemon checks the name and the values. */
export function parseUlimit(text: string): Ulimit | undefined {
  const [, name, soft, hard = soft] = /^(\w+)=(-1|\d+)(?::(-1|\d+))?$/.exec(text) ?? [];
  return name === undefined ? undefined : { name, soft: Number(soft), hard: Number(hard) };
}

export interface Ulimit {
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}
