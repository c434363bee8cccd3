/** The headers of a request or a response, by their names in lower case. */
import { HOP_HEADERS, withoutFields } from "../../domain/index.ts";

export type HeaderFields = Record<string, string | string[] | number | undefined>;

/** These say where a message goes and where it ends, whatever `Connection` claims. */
const KEPT_HEADERS = ["host", "content-length"];

export const mapValues = (
  headers: HeaderFields,
  change: (value: string, name: string) => string,
): HeaderFields =>
  Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [
      name,
      typeof value === "string"
        ? change(value, name)
        : Array.isArray(value)
          ? value.map((text) => change(text, name))
          : value,
    ]),
  );

/** Splits a header that is a list, in lower case. */
export const listTokens = (value: HeaderFields[string]): string[] =>
  String(value ?? "")
    .toLowerCase()
    .split(",")
    .map((token) => token.trim())
    .filter(Boolean);

/** Removes the headers of one connection, with those that `Connection` names (RFC 9110, 7.6.1). */
export const withoutHopHeaders = (headers: HeaderFields): HeaderFields =>
  withoutFields(
    headers,
    ...HOP_HEADERS,
    ...listTokens(headers["connection"]).filter((name) => !KEPT_HEADERS.includes(name)),
  );
