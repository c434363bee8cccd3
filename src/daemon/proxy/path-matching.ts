/**
 * Compares a request's path with that of a rule. Servers differ in how they decode and normalize a
 * path, so it has several readings: a denial needs one of them to match, and an allowance all.
 * Paths are strings of bytes here, as Node.js reads them from a request.
 */
import { matchesParts } from "../../domain/index.ts";

/** Stands for a rule's `*`. No byte has this code, so an encoded asterisk stays an asterisk. */
const WILDCARD = "\uffff";
/** These bound the work for one request. A path with more readings could mean anything. */
const MAX_READINGS = 64;
const MAX_READING_BYTES = 131_072;
const MAX_PATTERN_READINGS = 8;

type Step = (path: string) => string;

const createDecoder =
  (escapes: RegExp): Step =>
  (path) =>
    path.replaceAll(escapes, (escape) => String.fromCharCode(Number.parseInt(escape.slice(1), 16)));
const decode = createDecoder(/%[\da-f]{2}/gi);
const decodeExceptSlashes = createDecoder(/%(?!2f)[\da-f]{2}/gi);

/** RFC 3986, section 5.2.4, which keeps empty segments. */
function removeDotSegments(path: string): string {
  if (!path.includes("/.")) return path;
  const segments = path.split("/").slice(1);
  const kept: string[] = [];
  for (const segment of segments) {
    if (segment === "..") kept.pop();
    else if (segment !== ".") kept.push(segment);
  }
  if (/^\.\.?$/.test(segments.at(-1) ?? "")) kept.push("");
  return `/${kept.join("/")}`;
}

const SPELLING_STEPS: readonly Step[] = [
  decode,
  removeDotSegments,
  (path) => path.replaceAll(/\/{2,}/g, "/"),
  (path) => path.replaceAll("\\", "/"),
];
/** A server, or a chain of them, may take any of these steps in any order. */
const STEPS: readonly Step[] = [
  ...SPELLING_STEPS,
  (path) => path.replaceAll(/;[^/]*/g, ""),
  createDecoder(/%2e/gi),
  decodeExceptSlashes,
  // The decoded path is parsed again, or ends as a C string.
  (path) => path.split(/[?#\0]/, 1)[0] ?? "",
  // A parser of URLs takes what follows two slashes for a host.
  (path) => path.replace(/^\/{2,}[^/]*\/?/, "/"),
];

/** @returns the decoded readings, and whether there are no others */
function listReadings(path: string, steps: readonly Step[], max: number) {
  const found = new Set([path]);
  // The loop also visits what it adds.
  for (const reading of found) {
    for (const step of steps) found.add(step(reading));
    if (found.size > max) break;
  }
  return { readings: [...new Set([...found].map(decode))], isComplete: found.size <= max };
}

export const toByteString = (text: string): string => Buffer.from(text).toString("latin1");

/** As file systems do that ignore case and the composition of accents. */
const fold = (bytes: string): string =>
  (/[\x80-\xff]/.test(bytes)
    ? Buffer.from(bytes, "latin1").toString().normalize("NFD")
    : bytes
  ).toUpperCase();

function readPattern(pattern: string, steps: readonly Step[]): string[][] {
  const bytes = toByteString(pattern).replaceAll("*", WILDCARD);
  return listReadings(bytes, steps, MAX_PATTERN_READINGS).readings.map((reading) =>
    reading.split(WILDCARD),
  );
}

export class RequestPath {
  readonly #path: string;
  readonly #readings: readonly string[];
  readonly #isComplete: boolean;
  /** Each reading in one case, with a final slash and without. */
  readonly #folded: readonly string[];

  constructor(path: string) {
    const max = Math.min(MAX_READINGS, MAX_READING_BYTES / path.length);
    const { readings, isComplete } = listReadings(path, STEPS, max);
    this.#path = path;
    this.#readings = readings;
    this.#isComplete = isComplete;
    this.#folded = readings.map(fold).flatMap((path) => {
      const bare = path.endsWith("/") ? path.slice(0, -1) : path;
      return [bare, `${bare}/`];
    });
  }

  /** Whether some server may take the path for one of the pattern. */
  mayMatch(pattern: string): boolean {
    return (
      !this.#isComplete ||
      readPattern(pattern, SPELLING_STEPS).some((parts) => {
        const folded = parts.map(fold);
        return (
          this.#readings.some((reading) => matchesParts(parts, reading)) ||
          this.#folded.some((pattern) => matchesParts(folded, pattern))
        );
      })
    );
  }

  /** Whether every server takes the path for one of the pattern. */
  mustMatch(pattern: string): boolean {
    const parts = toByteString(pattern).split("*");
    if (!this.#isComplete || !matchesParts(parts.map(decode), decode(this.#path))) return false;
    // After a `*`, an encoded slash may be part of a name: /projects/a%2Fcache is no /projects/*/cache.
    const keepSlashes = (text: string) => decodeExceptSlashes(text).replaceAll("%2f", "%2F");
    const later = parts.slice(1).map(keepSlashes);
    if (later.length > 0 && !matchesParts(["", ...later], keepSlashes(this.#path))) return false;
    const patterns = readPattern(pattern, STEPS);
    return this.#readings.every((reading) => patterns.some((each) => matchesParts(each, reading)));
  }
}
