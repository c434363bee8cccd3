/** Translates the instructions of one stage. */
import { withoutVariables } from "../../domain/core.ts";
import { copySteps, volumeSteps, type ResolveStage } from "./copy.ts";
import {
  expose,
  healthCheck,
  label,
  setCommand,
  type InstructionContext,
  setLabel,
} from "./image-settings.ts";
import type { Instruction } from "./instructions.ts";
import { readPairs, parseExecForm, splitWords } from "./words.ts";
import type { PlannedStep } from "./plan.ts";
import { runSteps } from "./run.ts";

/** Values that `ARG NAME` takes over. */
export interface ArgumentValues {
  /** From the command line; it replaces a default. */
  readonly given: (name: string) => string | undefined;
  /** From before the first FROM, and of the platform. */
  readonly global: (name: string) => string | undefined;
}

export interface StageDeps extends InstructionContext {
  readonly values: ArgumentValues;
  readonly resolveStage: ResolveStage;
}

export interface StageSteps {
  readonly steps: PlannedStep[];
  /** The instruction of each step, as progress shows it. */
  readonly labels: string[];
  readonly hasCache: boolean;
}

type Handler = (instruction: Instruction, deps: StageDeps) => PlannedStep[];

const settings =
  (change: (instruction: Instruction, context: InstructionContext) => void): Handler =>
  (instruction, deps) => {
    change(instruction, deps);
    return [];
  };

function environment(instruction: Instruction, deps: StageDeps): PlannedStep[] {
  const { line, rest } = instruction;
  const { scope, findings, escape } = deps;
  try {
    const pairs = readPairs(rest, escape).map(([name, value]): [string, string] => [
      scope.value(line, name),
      scope.text(line, value),
    ]);
    // Every value sees the variables as they were before this instruction.
    const values = pairs.map(([name, text]) => [name, scope.silently(line, text)] as const);
    scope.define("env", line, values);
    return [{ type: "env", at: findings.location(line), values: pairs }];
  } catch (error) {
    findings.refuse(line, `ENV ${(error as Error).message}`);
    return [];
  }
}

function argument(instruction: Instruction, deps: StageDeps): PlannedStep[] {
  const { line } = instruction;
  const { scope, findings, values } = deps;
  const steps: PlannedStep[] = [];
  for (const { name, text } of readArguments(instruction, deps)) {
    const known = values.given(name) ?? (text === undefined ? values.global(name) : undefined);
    const value = known === undefined ? text : withoutVariables(known);
    if (value === undefined) continue;
    scope.define("args", line, [[name, known ?? scope.silently(line, value)]]);
    steps.push({ type: "arguments", at: findings.location(line), values: [[name, value]] });
  }
  return steps;
}

/** Reads `ARG NAME` and `ARG NAME=default`, of which one line may have several. */
export function readArguments(
  { line, rest }: Instruction,
  { scope, findings, escape }: InstructionContext,
): { name: string; text: string | undefined }[] {
  const words = splitWords(rest, escape);
  if (words.length === 0) findings.refuse(line, "ARG needs a name");
  return words.flatMap((word) => {
    const at = word.indexOf("=");
    const name = at < 0 ? word : word.slice(0, at);
    if (name === "") {
      findings.refuse(line, `ARG ${word} has no name`);
      return [];
    }
    return [{ name, text: at < 0 ? undefined : scope.text(line, word.slice(at + 1)) }];
  });
}

function workdir({ line, rest }: Instruction, { scope, findings }: StageDeps): PlannedStep[] {
  const path = scope.text(line, rest);
  if (rest === "") findings.refuse(line, "WORKDIR needs a folder");
  return path === "" ? [] : [{ type: "workdir", at: findings.location(line), path }];
}

function user({ line, rest }: Instruction, { scope, findings }: StageDeps): PlannedStep[] {
  const name = scope.text(line, rest);
  if (rest === "") findings.refuse(line, "USER needs a name or a number");
  return name === "" ? [] : [{ type: "user", at: findings.location(line), name }];
}

function shell({ line, rest }: Instruction, { scope, findings }: StageDeps): PlannedStep[] {
  const words = parseExecForm(rest);
  if (words === undefined || words.length === 0) {
    findings.refuse(line, 'SHELL needs a list in JSON, such as ["/bin/bash", "-c"]');
  } else scope.shell = scope.image.extras.shell = words;
  return [];
}

const HANDLERS: Readonly<Record<string, Handler>> = {
  ADD: (instruction, deps) => copySteps(instruction, deps, deps.resolveStage),
  ARG: argument,
  CMD: settings(setCommand),
  COPY: (instruction, deps) => copySteps(instruction, deps, deps.resolveStage),
  ENTRYPOINT: settings(setCommand),
  ENV: environment,
  EXPOSE: settings(expose),
  HEALTHCHECK: settings(healthCheck),
  LABEL: settings(label),
  MAINTAINER: settings(({ line, rest }, context) => setLabel(line, "maintainer", rest, context)),
  SHELL: shell,
  STOPSIGNAL: settings(({ line, rest }, { scope, findings }) => {
    scope.image.extras.stop_signal = scope.value(line, rest);
    findings.noteForTemplate(line, "STOPSIGNAL has no effect: sandboxes end without a signal");
  }),
  USER: user,
  VOLUME: volumeSteps,
  WORKDIR: workdir,
};

/** All instructions, FROM included. */
export const INSTRUCTIONS: readonly string[] = ["FROM", "RUN", ...Object.keys(HANDLERS)];

const LABEL_LENGTH = 200;

export function instructionText({ name, flags, rest }: Instruction): string {
  const written = flags.map((flag) =>
    flag.value === undefined ? `--${flag.name}` : `--${flag.name}=${flag.value}`,
  );
  return [name, ...written, rest].join(" ");
}

const instructionLabel = (instruction: Instruction): string =>
  `${instruction.isTrigger ? "ONBUILD " : ""}${instructionText(instruction)}`
    .replaceAll(/\s+/g, " ")
    .slice(0, LABEL_LENGTH);

export function stageSteps(instructions: readonly Instruction[], deps: StageDeps): StageSteps {
  const steps: PlannedStep[] = [];
  const labels: string[] = [];
  let hasCache = false;
  for (const instruction of instructions) {
    let made: PlannedStep[];
    if (instruction.name === "RUN") {
      const run = runSteps(instruction, deps, deps.resolveStage);
      made = run.steps;
      hasCache ||= run.hasCache;
    } else made = HANDLERS[instruction.name]?.(instruction, deps) ?? [];
    const text = instructionLabel(instruction);
    deps.findings.checkStepCount(instruction.line, steps.length + made.length);
    // Each RUN, and each CMD without a step, repeats the words of SHELL.
    deps.findings.spend(instruction.line, JSON.stringify(made).length + deps.scope.shell.length);
    for (const step of made) {
      steps.push(step);
      labels.push(text);
    }
  }
  return { steps, labels, hasCache };
}
