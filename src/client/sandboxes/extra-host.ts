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
