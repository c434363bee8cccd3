/** Translates a Dockerfile into stages of steps. Nothing is read, packed or run here. */
import {
  parseArchitecture,
  AppError,
  isPrompt,
  nearest,
  withoutVariables,
  BUILD_LIMITS,
  tooLargeText,
} from "../../domain/core.ts";
import { parseFlags } from "./flags.ts";
import { type SecretChoice, findProbe } from "./image-settings.ts";
import { readInstructions, type Instruction } from "./instructions.ts";
import { removeCaches } from "./mounts.ts";
import { Findings } from "./findings.ts";
import type { BuildPlan, PlannedStage } from "./plan.ts";
import { Scope, type ParentImage, type ImageSettings } from "./scope.ts";
import { INSTRUCTIONS, instructionText, readArguments, stageSteps } from "./stage.ts";
import { isValidTrigger, readTriggers } from "./triggers.ts";
import { splitWords, type Escape } from "./words.ts";

export interface TranslateOptions {
  /** Name of the file in messages. */
  readonly file: string;
  readonly buildArgs: ReadonlyMap<string, string>;
  /** Name or number of the stage to build; the last one by default. */
  readonly target?: string | undefined;
  /** The architecture as OCI names it: amd64, arm64. */
  readonly architecture: string;
  /** Configurations of the images that `listImages` names. A missing one counts as empty. */
  readonly parents?: ReadonlyMap<string, ParentImage>;
  /** The result is an image, which keeps HEALTHCHECK, ONBUILD and the like for its users. */
  readonly isImage?: boolean;
  readonly secretChoice?: SecretChoice | undefined;
}

/** Usable without an ARG, and not reported as unused. */
const PROXIES = ["http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"].flatMap(
  (name) => [name, name.toUpperCase()],
);

const platformValues = (architecture: string): [string, string][] =>
  ["BUILD", "TARGET"].flatMap((side): [string, string][] => [
    [`${side}PLATFORM`, `linux/${architecture}`],
    [`${side}OS`, "linux"],
    [`${side}ARCH`, architecture],
    [`${side}VARIANT`, ""],
  ]);

/** Reports whether the steps of a Dockerfile may be valid for one architecture only. */
export const dependsOnPlatform = (text: string): boolean =>
  /(TARGET|BUILD)(ARCH|PLATFORM)|--platform/.test(text);

const MAX_SUGGESTIONS = 20;

const FROM_FLAGS = { platform: true } as const;

interface WrittenStage {
  readonly from: Instruction;
  readonly number: number;
  /** In lower case; blank if the stage has no name. */
  readonly name: string;
  /** The stage, image or `scratch` that it begins with. */
  readonly parent: string;
  readonly instructions: readonly Instruction[];
}

/** @throws AppError invalid_request with all problems, each with its line */
export function translateDockerfile(text: string, options: TranslateOptions): BuildPlan {
  const findings = new Findings(options.file, options.isImage);
  const plan = translateInto(findings, text, options);
  findings.throwProblems();
  return { ...plan, notes: findings.notes };
}

const translateUnchecked = (text: string, options: TranslateOptions) =>
  translateInto(new Findings(options.file), text, options);

/** @throws AppError invalid_request at a limit */
function translateInto(findings: Findings, text: string, options: TranslateOptions) {
  if (Buffer.byteLength(text) > BUILD_LIMITS.fileBytes)
    throw new AppError("invalid_request", tooLargeText(options.file, BUILD_LIMITS.fileBytes));
  const { escape, instructions } = readInstructions(text, findings.refuse);
  return new Translator(findings, escape, options).translate(instructions);
}

/** Lists the secrets that the needed steps mount, whether or not the secrets are allowed. */
export function listSecretMounts(text: string, options: TranslateOptions): Set<string> {
  const { stages } = translateUnchecked(text, { ...options, secretChoice: undefined });
  const runs = stages.flatMap(({ steps }) => steps.filter((step) => step.type === "run"));
  return new Set(runs.flatMap(({ secrets = [] }) => secrets.map(({ name }) => name)));
}

/**
 * Lists the images of the needed stages, in the order of the request. Problems of the Dockerfile
 * are not reported: some only exist while a configuration is unknown.
 */
export function listImages(
  text: string,
  options: TranslateOptions,
): { image: string; at: string }[] {
  const { stages } = translateUnchecked(text, options);
  return stages.flatMap(({ image, at = "" }) => (image === undefined ? [] : [{ image, at }]));
}

class Translator {
  readonly #findings: Findings;
  readonly #escape: Escape;
  readonly #options: TranslateOptions;
  readonly #globals: Scope;
  readonly #written: WrittenStage[] = [];
  readonly #named = new Map<string, WrittenStage>();
  /** Also counts the stages that wait for others, and so limits the depth of `#make`. */
  #neededCount = 0;
  /** Stages that are needed, each after those that it uses. */
  readonly #made = new Map<string, PlannedStage>();
  readonly #scopes = new Map<number, { scope: Scope; hasCache: boolean }>();

  constructor(findings: Findings, escape: Escape, options: TranslateOptions) {
    this.#findings = findings;
    this.#escape = escape;
    this.#options = options;
    this.#globals = new Scope(findings, escape);
    for (const [name, value] of platformValues(options.architecture)) {
      this.#globals.args.set(name, value);
    }
  }

  translate(instructions: readonly Instruction[]): Omit<BuildPlan, "notes"> {
    this.#split(instructions);
    this.#checkArguments(instructions);
    const target = this.#target();
    if (target === undefined) return { stages: [], image_changes: {}, idles: false };
    const last = this.#make(target);
    const stages = [...this.#made.values()];
    if (last.hasCache) {
      const stage = stages.at(-1);
      stage?.steps.push(removeCaches(this.#findings.location(target.from.line)));
      stage?.labels.push("remove what cache mounts have left");
    }
    const triggers = target.instructions.filter(({ isTrigger }) => isTrigger);
    for (const { line } of triggers) {
      this.#findings.noteForTemplate(
        line,
        "ONBUILD has no effect: no Dockerfile begins with a template",
      );
    }
    const settings = planSettings(last.scope.image, this.#isEmpty(target));
    if (this.#options.isImage !== true)
      return { stages, ...settings, ...findProbe(last.scope, this.#findings) };
    const on_build = triggers.length === 0 ? undefined : triggers.map(instructionText);
    return {
      stages,
      idles: true,
      image_changes: { ...settings.image_changes, ...last.scope.image.extras, on_build },
    };
  }

  /** Finds the stages, and the arguments before them. */
  #split(instructions: readonly Instruction[]): void {
    let current: Instruction[] | undefined;
    for (const instruction of instructions) {
      const { line, name } = instruction;
      if (name === "ONBUILD" || (instruction.isTrigger && !isValidTrigger(instruction))) {
        this.#findings.refuse(
          line,
          "ONBUILD needs an instruction other than FROM, MAINTAINER and ONBUILD",
        );
      } else if (!INSTRUCTIONS.includes(name)) {
        const near = nearest(name, INSTRUCTIONS);
        const advice = near === undefined ? "" : `; did you mean ${near}?`;
        this.#findings.refuse(line, `${name} is no instruction${advice}`);
      } else if (name === "FROM") {
        current = [];
        this.#begin(instruction, current);
      } else if (current !== undefined) current.push(instruction);
      else if (name === "ARG" && !instruction.isTrigger) this.#global(instruction);
      else this.#findings.refuse(line, `${name} stands before the first FROM; only ARG may`);
    }
    if (current === undefined && this.#findings.problems.length === 0) {
      this.#findings.refuse(1, "the file has no FROM, which names the image to begin with");
    }
  }

  #global(instruction: Instruction): void {
    const context = { scope: this.#globals, findings: this.#findings, escape: this.#escape };
    for (const { name, text } of readArguments(instruction, context)) {
      const value =
        this.#options.buildArgs.get(name) ??
        (text === undefined ? undefined : this.#globals.silently(instruction.line, text));
      if (value !== undefined) this.#globals.define("args", instruction.line, [[name, value]]);
    }
  }

  #begin(from: Instruction, instructions: Instruction[]): void {
    const { line, rest } = from;
    const [image = "", as, name = "", ...others] = splitWords(rest, this.#escape);
    const hasName = as !== undefined;
    if (image === "" || others.length > 0 || (hasName && (!/^as$/i.test(as) || name === ""))) {
      this.#findings.refuse(
        line,
        "FROM needs an image, and may name its stage: FROM IMAGE AS NAME",
      );
    }
    const parent = this.#globals.value(line, image);
    if (parent === "" && image !== "") {
      this.#findings.refuse(line, `FROM ${image} is blank: give its argument a value`);
    }
    const lower = name.toLowerCase();
    if (hasName && !/^[a-z][a-z0-9-_.]*$/.test(lower)) {
      this.#findings.refuse(line, `the stage's name ${name} must begin with a letter`);
    }
    if (this.#named.has(lower)) {
      this.#findings.refuse(line, `an earlier stage has the name ${name}, too`);
    }
    parseFlags(from, FROM_FLAGS, this.#findings);
    const stage = { from, number: this.#written.length, name: lower, parent, instructions };
    this.#written.push(stage);
    if (lower !== "") this.#named.getOrInsert(lower, stage);
  }

  #checkPlatform(from: Instruction): void {
    const given = parseFlags(from, FROM_FLAGS, this.#findings).get("platform");
    if (given === undefined) return;
    const platform = this.#globals.value(from.line, given).toLowerCase();
    const [os = "", architecture = ""] = platform.split("/");
    const { architecture: own } = this.#options;
    if (os === "linux" && [own, ""].includes(parseArchitecture(architecture) ?? architecture))
      return;
    const what = `--platform=${platform} is not possible: this build is for linux/${own}`;
    this.#findings.refuse(from.line, what);
  }

  #target(): WrittenStage | undefined {
    const { target } = this.#options;
    if (target === undefined) return this.#written.at(-1);
    const found = this.#find(target, this.#written.length);
    if (found !== undefined || this.#written.length === 0) return found;
    const names = this.#written.flatMap(({ name }) => (name === "" ? [] : [name]));
    const there = names.length === 0 ? "no stage has a name" : `there are ${names.join(", ")}`;
    const detail = `${this.#findings.file} has no stage ${target}: ${there}`;
    throw new AppError("invalid_request", detail, {
      meta: { errors: [{ pointer: "/target", detail }] },
    });
  }

  /** Reports whether the stage derives from `scratch`, and so inherits no command from an image. */
  #isEmpty(stage: WrittenStage): boolean {
    const parentStage = this.#find(stage.parent, stage.number);
    return parentStage === undefined ? stage.parent === "scratch" : this.#isEmpty(parentStage);
  }

  /** Finds a stage by name or number, among those before `end`. */
  #find(text: string, end: number): WrittenStage | undefined {
    const found = /^\d+$/.test(text)
      ? this.#written[Number(text)]
      : this.#named.get(text.toLowerCase());
    return found !== undefined && found.number < end ? found : undefined;
  }

  #countStage(line: number): void {
    if (++this.#neededCount <= BUILD_LIMITS.stages) return;
    const text = `the build needs more than the limit of ${BUILD_LIMITS.stages} stages, including the images of --from`;
    this.#findings.stop(line, text);
  }

  /** Translates a stage, after those that it uses. */
  #make(stage: WrittenStage): { scope: Scope; hasCache: boolean } {
    const known = this.#scopes.get(stage.number);
    if (known !== undefined) return known;
    this.#countStage(stage.from.line);
    this.#checkPlatform(stage.from);
    const parentStage = this.#find(stage.parent, stage.number);
    const before = parentStage === undefined ? undefined : this.#make(parentStage);
    const scope = new Scope(this.#findings, this.#escape, before?.scope);
    const parent = parentStage === undefined ? this.#options.parents?.get(stage.parent) : undefined;
    if (parent !== undefined) scope.inherit(parent);
    const triggers =
      parentStage?.instructions.filter(({ isTrigger }) => isTrigger) ??
      readTriggers(parent?.on_build ?? [], stage.from.line, this.#findings);
    const own = stage.instructions.filter(({ isTrigger }) => !isTrigger);
    const made = stageSteps([...triggers, ...own], {
      scope,
      findings: this.#findings,
      escape: this.#escape,
      secretChoice: this.#options.secretChoice,
      values: {
        given: (name) => this.#options.buildArgs.get(name),
        global: (name) => this.#globals.args.get(name),
      },
      resolveStage: (line, from) => this.#stageFor(stage, line, from),
    });
    const proxies = [...this.#options.buildArgs].filter(([name]) => PROXIES.includes(name));
    // The daemon begins each stage without arguments.
    const values = [...proxies, ...(before?.scope.args ?? [])].map(
      ([key, value]): [string, string] => [key, withoutVariables(value)],
    );
    const at = this.#findings.location(stage.from.line);
    const first = values.length === 0 ? [] : [{ type: "arguments" as const, at, values }];
    this.#findings.spend(stage.from.line, JSON.stringify(first).length);
    const hasCache = made.hasCache || before?.hasCache === true;
    const name = stageName(stage);
    this.#made.set(name, {
      name,
      at,
      ...(parentStage === undefined ? { image: stage.parent } : { stage: stageName(parentStage) }),
      steps: [...first, ...made.steps],
      labels: [...first.map(() => "ARG"), ...made.labels],
    });
    const result = { scope, hasCache };
    this.#scopes.set(stage.number, result);
    return result;
  }

  /** Finds what `--from` names: an earlier stage, or an image that becomes a stage of its own. */
  #stageFor(user: WrittenStage, line: number, from: string): string | undefined {
    const stage = this.#find(from, user.number);
    if (stage !== undefined) {
      this.#make(stage);
      return stageName(stage);
    }
    if (/^\d+$/.test(from) || this.#find(from, this.#written.length) !== undefined) {
      this.#findings.refuse(line, `--from=${from} is no stage above this one`);
      return undefined;
    }
    if (from === "") this.#findings.refuse(line, "--from needs a stage or an image");
    if (!this.#made.has(from)) {
      this.#countStage(line);
      const at = this.#findings.location(line);
      this.#made.set(from, {
        name: from,
        at,
        image: from,
        steps: [],
        labels: [],
      });
    }
    return from;
  }

  /** Warns about each `--build-arg` that has no ARG in the file. */
  #checkArguments(instructions: readonly Instruction[]): void {
    const known = instructions
      .filter(({ name }) => name === "ARG")
      .flatMap(({ rest }) =>
        splitWords(rest, this.#escape).map((word) => word.split("=")[0] ?? ""),
      );
    const unused = new Set(this.#options.buildArgs.keys()).difference(
      new Set([...known, ...PROXIES]),
    );
    for (const name of unused) {
      // Each suggestion compares all names.
      const near = unused.size > MAX_SUGGESTIONS ? undefined : nearest(name, known);
      const advice = near === undefined ? "" : `; did you mean ${near}?`;
      this.#findings.warn(`--build-arg ${name} is not used: there is no ARG ${name}${advice}`);
    }
  }
}

const stageName = ({ name, number }: WrittenStage): string => name || `stage-${number}`;

function planSettings(
  image: ImageSettings,
  isFromScratch: boolean,
): Omit<BuildPlan, "notes" | "stages"> {
  const { entrypoint, cmd, ports, labels } = image;
  const command = [...(entrypoint ?? []), ...(cmd ?? [])];
  const isKnown = isFromScratch || (entrypoint !== undefined && cmd !== undefined);
  return {
    image_changes: {
      ...(entrypoint === undefined ? {} : { entrypoint }),
      ...(cmd === undefined ? {} : { cmd }),
      ...(ports.size === 0 ? {} : { exposed_ports: [...ports] }),
      ...(labels.size === 0 ? {} : { labels: Object.fromEntries(labels) }),
    },
    idles: isPrompt(command) || (isKnown && command.length === 0),
  };
}
