/** `--env-file` and `--label-file`: KEY=VALUE lines, as docker reads them. */
import { InvalidArgumentError, type Command } from "commander";
import { AppError } from "../../domain/core.ts";
import { readTextFile } from "../../system/text-file.ts";
import { collect } from "./context.ts";
import type { CliIo } from "../../client/api/io.ts";

export type Pair = readonly [key: string, value: string];

export const splitPair = (text: string): Pair => {
  const at = text.indexOf("=");
  return [text.slice(0, at), text.slice(at + 1)];
};

/** Parses `KEY=VALUE`, or `KEY` for the value that this process has. */
export function variable(text: string, all: string[] | undefined): string[] {
  if (/^[^=]+=|^\w+$/.test(text)) return collect(text, all);
  throw new InvalidArgumentError("must be written as KEY=VALUE.");
}

const withOwnValues = (io: CliIo, typed: readonly string[] | undefined) =>
  typed?.flatMap((text) => {
    if (text.includes("=")) return text;
    return io.env[text] === undefined ? [] : `${text}=${io.env[text]}`;
  });

export interface VariableFlags {
  readonly env?: string[];
  readonly envFile?: string[];
}

export const withEnvFile = (command: Command): Command =>
  command.option(
    "--env-file <file>",
    "file with a KEY=VALUE line for each variable; KEY alone takes this shell's value (repeat)",
    collect,
  );

export const withLabelFile = (command: Command): Command =>
  command.option("--label-file <file>", "file with a KEY=VALUE line for each label", collect);

/**
 * Reads the lines of a file. Blank lines and those that begin with # are comments.
 * @param lookup gives the value of a key without `=`; undefined leaves it out
 * @throws AppError invalid_request naming the line
 */
async function pairsIn(
  file: string,
  name: string,
  lookup?: (key: string) => string | undefined,
): Promise<Pair[]> {
  const lines = (await readTextFile(file, name)).split(/\r\n?|\n/);
  return lines.flatMap((line, index): Pair[] => {
    const text = line.trimStart();
    if (text === "" || text.startsWith("#")) return [];
    const [key, value] = text.includes("=") ? splitPair(text) : [text.trimEnd(), undefined];
    if (key === "" || /\s/.test(key) || (value === undefined && lookup === undefined)) {
      throw new AppError("invalid_request", `${name} ${file}: line ${index + 1} is not KEY=VALUE`);
    }
    const found = value ?? lookup?.(key);
    return found === undefined ? [] : [[key, found]];
  });
}

async function allPairs(
  read: (file: string) => Promise<Pair[]>,
  files: readonly string[] = [],
  typed: readonly string[] = [],
): Promise<Pair[] | undefined> {
  if (files.length + typed.length === 0) return undefined;
  return [...(await Promise.all(files.map(read))).flat(), ...typed.map(splitPair)];
}

/** Variables of `--env-file` and `--env`; the latter wins for a key that both set. */
export const readVariables = (io: CliIo, flags: VariableFlags): Promise<Pair[] | undefined> =>
  allPairs(
    (file) => pairsIn(file, "the env file", (key) => io.env[key]),
    flags.envFile,
    withOwnValues(io, flags.env),
  );

/** Labels of `--label-file` and `--label`; the latter wins for a key that both set. */
export async function readLabels(flags: {
  readonly label?: string[];
  readonly labelFile?: string[];
}): Promise<Record<string, string> | undefined> {
  const read = (file: string) => pairsIn(file, "the label file");
  const pairs = await allPairs(read, flags.labelFile, flags.label);
  return pairs === undefined ? undefined : Object.fromEntries(pairs);
}
