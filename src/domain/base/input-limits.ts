/**
 * Limits of what users give to the clients and to builds. `npm run docs` writes them into
 * docs/reference/limits.md, and a test compares those of builds with docs/use/building.md.
 */
import { formatMebibytes } from "./bytes.ts";
import { AppError } from "./errors.ts";

const MIB = 1024 ** 2;

export const INPUT_LIMITS = {
  /** A file or standard input that a command reads whole, such as an env file. */
  fileBytes: 16 * MIB,
  /** One message of an MCP client, or of BuildKit's protocol, whose own limit this is. */
  messageBytes: 16 * MIB,
  /** Each field of a BuildKit message takes about 100 bytes of memory, and only two to send. */
  messageFields: 100_000,
  /** A container's JSON has a key for each exposed port: 3 MiB for all ports of all protocols. */
  dockerBodyBytes: 8 * MIB,
  dockerJsonValues: 250_000,
  /** The query has a build's arguments and labels, and a header has all logins of the client. */
  dockerHeaderBytes: MIB,
  /** Values of the filters of one request. Some of them cost a request to the daemon. */
  filterValues: 1_000,
  /** Compiling a regular expression writes its repetitions out, before its size is known. */
  patternCharacters: 1_024,
  /** Instructions of one filter's compiled expressions: a match may run each for each character. */
  patternInstructions: 20_000,
  reaperLineCharacters: 8_192,
  reaperFilters: 10_000,
} as const;

export const BUILD_LIMITS = {
  /** A Dockerfile, or a .dockerignore. */
  fileBytes: MIB,
  /** Stages that the result needs. */
  stages: 64,
  stepsPerStage: 1_000,
  /** Of `ENV`, and as many of `ARG`. The daemon keeps a copy of them for each step. */
  variables: 10_000,
  /** Levels of `${` within each other. Thousands would exhaust the stack. */
  variableLevels: 100,
  /** Characters that one text may copy and compare: a few replacements can multiply them. */
  wordExpansion: 2_000_000,
  /** The same for a whole Dockerfile, together with its steps and the ports of its ranges. */
  fileExpansion: 20_000_000,
  /** Each file of the context is compared with each pattern. */
  ignorePatterns: 10_000,
  ignorePatternCharacters: 4_096,
} as const;

/** @param maxBytes whole mebibytes */
export const tooLargeText = (subject: string, maxBytes: number): string =>
  `${subject} is larger than the limit of ${formatMebibytes(maxBytes / MIB)}`;

/** @throws AppError invalid_request */
export function assertPatternLength(filter: "name" | "reference", { length }: string): void {
  if (length <= INPUT_LIMITS.patternCharacters) return;
  const text = `the pattern for the ${filter} has ${length} characters, and the limit is ${INPUT_LIMITS.patternCharacters}`;
  throw new AppError("invalid_request", text);
}
