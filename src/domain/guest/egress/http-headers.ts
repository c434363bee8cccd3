/** Which headers an HTTP rule may set, and how their values name secrets. */

/** These describe one connection, so a proxy neither passes them on nor sets them. */
export const HOP_HEADERS = [
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
  "http2-settings",
];
const FIXED_HEADERS = [...HOP_HEADERS, "host", "content-length", "te", "trailer", "expect"];

export const isFixedHeader = (name: string): boolean => FIXED_HEADERS.includes(name.toLowerCase());

export const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]{1,128}$/;
export const HEADER_VALUE = /^[ -~]{0,8192}$/;
export const SECRET_REFERENCE = /\$\{secrets\.([\w.-]+)\}/g;
