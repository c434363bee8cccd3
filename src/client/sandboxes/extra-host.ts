/** Reads `--add-host`: `NAME:ADDRESS` or `NAME=ADDRESS`, of which the address may have colons. */
export function parseExtraHost(text: string) {
  const [name = "", ...address] = text.split(/[:=]/);
  return { name, address: address.join(":") };
}
