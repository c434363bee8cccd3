/** Reads docker's `--link`. */

/** Takes `NAME`, `NAME:ALIAS`, and `/NAME:/CONTAINER/ALIAS` as `inspect` shows it. */
export function parseLink(text: string): { name: string; alias: string } {
  const [first = "", ...rest] = text.split(":");
  const name = first.replace(/^\//, "");
  return { name, alias: rest.join(":").replace(/^.*\//, "") || name };
}
