/** Removes secrets from free text, such as error messages, which no allow-list can cover. */
import { REDACTED } from "../../domain/index.ts";

export type CleanText = (text: string) => string;

/** Shorter values would match inside too many ordinary words. */
const MIN_LENGTH = 6;
/** Bounds the time that the patterns take. */
const MAX_CHARACTERS = 2_000;

const SECRET_PATTERNS: readonly (readonly [RegExp, string])[] = [
  [/-----BEGIN [\s\S]*/g, REDACTED],
  [/(?:tct_|whsec_|tcj1\.|e2b_(?=[0-9a-f]{8}))[\w+/=.-]+/g, REDACTED],
  [/\b(Bearer|Basic) [\w+/=.~-]{8,}/g, `$1 ${REDACTED}`],
  // A login before a host. The `@` of an image's digest is not one.
  [/(:\/\/)\S*@(?!sha\d+:)/g, `$1${REDACTED}@`],
  [/(?<![^\s"'=])[^\s"'=/:]+:[^\s"'/]+@(?!sha\d+:)/g, `${REDACTED}@`],
  // Some registries take a token as the user's name.
  [/(the login of) \S+/g, `$1 ${REDACTED}`],
  // The path of a webhook and the query of a signed download are secrets.
  [/(https?:\/\/[^\s"/?#]+)[/?#][^\s"]+/gi, `$1/${REDACTED}`],
  [/((?:passw|secret|token|api.?key)\w*"?(?:=|": ?))("[^"]*"|\S+)/gi, `$1${REDACTED}`],
  // Errors of the configuration quote the value.
  [/( =|--[a-z][a-z\d-]*) ["[{](.*["\]}](?=: )|.*)/g, `$1 ${REDACTED}`],
  // Keys in hex, but not digests; keys in base64, but not peer ids.
  [/(?<!sha256[:/])\b[0-9a-f]{64,}\b/g, REDACTED],
  [/(?<![\w+-])(?!12D3Koo)(?=[\w+-]*[A-Z])(?=[\w+-]*[a-z])[\w+-]{40,}/g, REDACTED],
];

/** Words after which an error message quotes a guest, another program or a file. */
const QUOTE = new RegExp(
  `(${[
    ...["it said", "it ended [^:]*", "failed with exit code \\d+", "could not be mounted"],
    ...["was not unpacked", "was not read whole", "is not valid TOML", "Unexpected token"],
    "the console's last lines",
    // An exec driver may quote the values of a sandbox that was never created.
    " restore(?=: )",
  ].join("|")}).+`,
);

/** Redacts text that matches the pattern of a secret. */
export const redactPatterns: CleanText = (text) =>
  SECRET_PATTERNS.reduce((rest, [pattern, instead]) => rest.replace(pattern, instead), text);

/**
 * @param secrets values that are hidden wherever they appear, also line by line or escaped
 * @param includeOutput false cuts a text where it may begin to quote a program
 */
export function createCleanText(secrets: Iterable<string>, includeOutput = false): CleanText {
  const forms = [...secrets].flatMap((secret) => [
    ...secret.split("\n").map((line) => line.trim()),
    JSON.stringify(secret).slice(1, -1),
  ]);
  const known = [...new Set(forms)]
    .filter((text) => text.length >= MIN_LENGTH)
    // A value may be a part of another.
    .sort((a, b) => b.length - a.length);
  return (text) => {
    const rest = known.reduce((all, text) => all.replaceAll(text, REDACTED), text);
    const short =
      rest.length > MAX_CHARACTERS
        ? `${rest.slice(0, rest.lastIndexOf(" ", MAX_CHARACTERS) + 1)}…`
        : rest;
    if (includeOutput) return redactPatterns(short);
    return redactPatterns(
      short.replace(/\n[\s\S]*/, ` ${REDACTED}`).replace(QUOTE, `$1 ${REDACTED}`),
    );
  };
}
