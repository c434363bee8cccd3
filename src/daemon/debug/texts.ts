/** Removes secrets from free text, such as error messages, which no allow-list can cover. */
import { HIDDEN } from "../../domain/index.ts";

export type CleanText = (text: string) => string;

/** Shorter values would match inside too many ordinary words. */
const LEAST_LENGTH = 6;
/** Bounds the time that the patterns take. */
const MAX_CHARACTERS = 2_000;

const SHAPES: readonly (readonly [RegExp, string])[] = [
  [/-----BEGIN [\s\S]*/g, HIDDEN],
  [/(?:tct_|whsec_|tcj1\.|e2b_(?=[0-9a-f]{8}))[\w+/=.-]+/g, HIDDEN],
  [/\b(Bearer|Basic) [\w+/=.~-]{8,}/g, `$1 ${HIDDEN}`],
  // A login before a host. The `@` of an image's digest is not one.
  [/(:\/\/)\S*@(?!sha\d+:)/g, `$1${HIDDEN}@`],
  [/(?<![^\s"'=])[^\s"'=/:]+:[^\s"'/]+@(?!sha\d+:)/g, `${HIDDEN}@`],
  // Some registries take a token as the user's name.
  [/(the login of) \S+/g, `$1 ${HIDDEN}`],
  // The path of a webhook and the query of a signed download are secrets.
  [/(https?:\/\/[^\s"/?#]+)[/?#][^\s"]+/gi, `$1/${HIDDEN}`],
  [/((?:passw|secret|token|api.?key)\w*"?(?:=|": ?))("[^"]*"|\S+)/gi, `$1${HIDDEN}`],
  // Errors of the configuration quote the value.
  [/ = ["[{](.*["\]}](?=: )|.*)/g, ` = ${HIDDEN}`],
  // Keys in hex, but not digests; keys in base64, but not peer ids.
  [/(?<!sha256[:/])\b[0-9a-f]{64,}\b/g, HIDDEN],
  [/(?<![\w+-])(?!12D3Koo)(?=[\w+-]*[A-Z])(?=[\w+-]*[a-z])[\w+-]{40,}/g, HIDDEN],
];

/** Words after which an error message quotes a guest, another program or a file. */
const QUOTE = new RegExp(
  `(${[
    ...["it said", "it ended [^:]*", "failed with exit code \\d+", "could not be mounted"],
    ...["was not unpacked", "was not read whole", "is not valid TOML", "Unexpected token"],
    // An exec driver may quote the values of a sandbox that was never created.
    " restore(?=: )",
  ].join("|")}).+`,
);

/** Redacts text that matches the pattern of a secret. */
export const withoutShapes: CleanText = (text) =>
  SHAPES.reduce((rest, [shape, instead]) => rest.replace(shape, instead), text);

/**
 * @param secrets values that are hidden wherever they appear, also line by line or escaped
 * @param keepsOutput false cuts a text where it may begin to quote a program
 */
export function createCleanText(secrets: Iterable<string>, keepsOutput = false): CleanText {
  const forms = [...secrets].flatMap((one) => [
    ...one.split("\n").map((line) => line.trim()),
    JSON.stringify(one).slice(1, -1),
  ]);
  const known = [...new Set(forms)]
    .filter((one) => one.length >= LEAST_LENGTH)
    // A value may be a part of another.
    .sort((a, b) => b.length - a.length);
  return (text) => {
    const rest = known.reduce((all, one) => all.replaceAll(one, HIDDEN), text);
    const short =
      rest.length > MAX_CHARACTERS
        ? `${rest.slice(0, rest.lastIndexOf(" ", MAX_CHARACTERS) + 1)}…`
        : rest;
    if (keepsOutput) return withoutShapes(short);
    return withoutShapes(short.replace(/\n[\s\S]*/, ` ${HIDDEN}`).replace(QUOTE, `$1 ${HIDDEN}`));
  };
}
