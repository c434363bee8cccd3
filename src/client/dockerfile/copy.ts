/** COPY and ADD. */
import { OCTAL_MODE, parseModeChange, withoutVariables } from "../../domain/core.ts";
import { flagValues, parseFlags } from "./flags.ts";
import type { InstructionContext } from "./image-settings.ts";
import { heredocText, splitHeredocWords, type Instruction } from "./instructions.ts";
import type { ContextCopy, PlannedStep } from "./plan.ts";
import { parseExecForm, splitWords } from "./words.ts";

/** Names an earlier stage, or an image. Returns the name of its stage in the request. */
export type ResolveStage = (line: number, from: string) => string | undefined;

const COPY_FLAGS = {
  from: true,
  chown: true,
  chmod: true,
  link: true,
  exclude: true,
  parents: true,
} as const;
const ADD_FLAGS = {
  ...COPY_FLAGS,
  from: "only COPY has it",
  unpack: true,
  checksum: "it belongs to a URL, which ADD can't fetch here",
  "keep-git-dir": "it belongs to a git repository, which ADD can't fetch here",
} as const;

const URL_SOURCE = /^(https?|ftp|git|ssh):\/\/|^git@/i;
const ROOT = "0:0";

interface CopyArguments {
  readonly sources: readonly string[];
  readonly inline: ContextCopy["inline"];
  /** For the daemon, which expands it. */
  readonly to: string;
}

function parseCopyArguments(
  instruction: Instruction,
  { scope, findings, escape }: InstructionContext,
): CopyArguments | undefined {
  const { name, line, rest, heredocs } = instruction;
  const fromJson = parseExecForm(rest);
  // Words of the JSON form have no quotes, but variables.
  const words = fromJson ?? splitHeredocWords(rest, escape);
  const last = words.at(-1);
  if (words.length < 2 || last === undefined) {
    findings.refuse(line, `${name} needs a source and a target: ${name} SOURCE… TARGET`);
    return undefined;
  }
  const isInline = (word: string): boolean => /^\d*<<-?[^<]+$/.test(word);
  const sources = words.slice(0, -1).filter((word) => heredocs.length === 0 || !isInline(word));
  return {
    sources: sources.map((word) =>
      fromJson === undefined ? scope.value(line, word) : scope.expand(line, word),
    ),
    inline: heredocs.map((heredoc) => {
      const text = heredocText(heredoc);
      const content = heredoc.expands ? scope.expand(line, text) : text;
      return { name: heredoc.name, content };
    }),
    to: fromJson === undefined ? scope.text(line, last) : last,
  };
}

const parseMode = (
  { line }: Instruction,
  given: string | undefined,
  { scope, findings }: InstructionContext,
): { mode?: string; chmod?: string } => {
  if (given === undefined) return {};
  const mode = scope.value(line, given);
  const octal = /^[0-7]+$/.test(mode) ? Number.parseInt(mode, 8).toString(8).padStart(3, "0") : "";
  if (OCTAL_MODE.test(octal)) return { mode: OCTAL_MODE.test(mode) ? mode : octal };
  if (parseModeChange(mode) !== undefined) return { chmod: mode };
  findings.refuse(line, `--chmod=${mode} is no mode such as 755 or u=rwX,go=rX`);
  return {};
};

function refuseUrls(
  { name, line }: Instruction,
  sources: readonly string[],
  context: InstructionContext,
): void {
  for (const source of sources.filter((source) => URL_SOURCE.test(source))) {
    const isGit = /^(git|ssh)|\.git(#|$)/i.test(source);
    const how = isGit ? `RUN git clone ${source}` : `RUN curl -fsSLO ${source}`;
    const advice = name === "ADD" ? `fetch it in a step: ${how}` : "COPY takes files only";
    context.findings.refuse(line, `${name} can't fetch ${source}; ${advice}`);
  }
}

export function copySteps(
  instruction: Instruction,
  context: InstructionContext,
  resolveStage: ResolveStage,
): PlannedStep[] {
  const { name, line } = instruction;
  const { scope, findings } = context;
  const flags = parseFlags(instruction, name === "ADD" ? ADD_FLAGS : COPY_FLAGS, findings);
  const words = parseCopyArguments(instruction, context);
  if (words === undefined) return [];
  refuseUrls(instruction, words.sources, context);
  const at = findings.location(line);
  const chown = flags.get("chown");
  const owner = chown === undefined ? undefined : scope.text(line, chown);
  const exclude = flagValues(instruction, "exclude").map((pattern) => scope.value(line, pattern));
  const common = { at, to: words.to, ...parseMode(instruction, flags.get("chmod"), context) };
  const from = flags.get("from");
  const hasParents = flags.get("parents") === "true";
  if (from !== undefined) {
    const stage = resolveStage(line, scope.value(line, from));
    if (stage === undefined) return [];
    const who = owner === undefined ? { keep_owner: true } : { owner };
    const sources = words.sources.map(withoutVariables);
    const left = exclude.length === 0 ? {} : { exclude };
    const kept = hasParents ? { parents: true } : {};
    return [{ ...common, type: "copy", stage, sources, ...who, ...left, ...kept }];
  }
  const unpacks = name === "ADD" && flags.get("unpack") !== "false";
  const files = { line, sources: words.sources, inline: words.inline, exclude };
  const how = { parents: hasParents, unpacks, ...(owner === undefined ? {} : { owner }) };
  return [{ ...common, type: "context", ...files, ...how }];
}

/** Creates each VOLUME folder by an empty copy, because it exists in a container too. */
export function volumeSteps(
  { line, rest }: Instruction,
  context: InstructionContext,
): PlannedStep[] {
  const { scope, findings, escape } = context;
  const folders =
    parseExecForm(rest) ?? splitWords(rest, escape).map((word) => scope.text(line, word));
  if (folders.length === 0) findings.refuse(line, "VOLUME needs a folder");
  const { extras } = scope.image;
  extras.volumes = [
    ...(extras.volumes ?? []),
    ...folders.map((folder) => scope.silently(line, folder)),
  ];
  findings.note(line, "VOLUME is an ordinary folder here, except in containers of docker-api");
  return folders.map((folder) => ({
    ...emptyCopy(findings.location(line), line),
    to: folder.endsWith("/") ? folder : `${folder}/`,
  }));
}

const emptyCopy = (at: string, line: number): Omit<ContextCopy, "to"> => ({
  type: "context",
  at,
  line,
  sources: [],
  inline: [],
  exclude: [],
  parents: false,
  unpacks: false,
  owner: ROOT,
});

/** Copies the source of a bind mount to a path that only the build uses. */
export const mountCopy = (
  { line }: Instruction,
  { findings }: InstructionContext,
  { source, to }: { source: string; to: string },
): ContextCopy => ({
  ...emptyCopy(findings.location(line), line),
  sources: [source],
  to: withoutVariables(to),
});
