/**
 * Extracts the lower-case host name from a Host header, without port, brackets and trailing dot.
 */
export function hostName(header: string): string {
  const text = header.trim().toLowerCase();
  const bracketed = /^\[([^\]]*)\](?::\d*)?$/.exec(text);
  if (bracketed !== null) return bracketed[1] ?? "";
  return text.replace(/:\d*$/, "").replace(/\.$/, "");
}
