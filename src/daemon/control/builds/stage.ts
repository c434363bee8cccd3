/** One stage of a build: its steps, on an image or on another stage. */
import {
  AppError,
  IgnorePatterns,
  absolutePath,
  afterStep,
  changesFiles,
  initialStepContext,
  stepEnvironment,
  errorText,
  expandText,
  isAppError,
  parseModeChange,
  toByteString,
  type Archives,
  type BuildStep,
  type Clock,
  type CopyStep,
  type JobLogLine,
  type ImageConfig,
  type StepContext,
} from "../../../domain/index.ts";
import { BuildGuest, type GuestDeps } from "./build-guest.ts";
import { ensureUser, type CopyOwner } from "./build-user.ts";
import { copyUpload, type CopyInput } from "./copy-files.ts";
import { copyFromStage } from "./copy-from-stage.ts";
import { endOthers, runCommand, type StepLog } from "./run-command.ts";
import { keyAfter, type StepResult } from "./step-cache.ts";

export interface StageDeps extends GuestDeps, StepLog {
  readonly archives: Archives;
  readonly clock: Pick<Clock, "now" | "sleep">;
  /** Logs a line about a step of this stage, with the fields that clients show as progress. */
  readonly announce: (
    message: string,
    step: Omit<NonNullable<JobLogLine["step"]>, "stage">,
  ) => void;
  /** Opens an upload from its beginning. @throws AppError upload_not_found */
  readonly upload: (hash: string) => Promise<AsyncIterable<Uint8Array>>;
  /** Runs every step again, ignoring the cache. */
  readonly force: boolean;
  /** A command may have another result under other rules, so they are part of its key. */
  readonly restrictionsKey: string | undefined;
}

export interface StageParent {
  readonly key: string;
  readonly image: ImageConfig;
  /** Returns a guest's snapshot that the caller has to release. */
  readonly boot: () => Promise<StepResult>;
}

export interface StageInput {
  readonly steps: readonly BuildStep[];
  readonly parent: StageParent;
  /** Finds the stage from which a step copies. */
  readonly getStage: (name: string) => Stage;
  /** Names the steps that have no source location. */
  readonly location: (index: number) => string;
}

const MAX_STEP_CHARACTERS = 200;

function describeStep(step: BuildStep): string {
  switch (step.type) {
    case "run":
      return `RUN ${step.words.join(" ")}`;
    case "copy":
      return `COPY ${step.sources.join(" ")} ${step.to}`;
    case "workdir":
      return `WORKDIR ${step.path}`;
    case "user":
      return `USER ${step.name}`;
    default:
      // Values may be secret.
      return `${step.type === "env" ? "ENV" : "ARG"} ${step.values.map(([name]) => name).join(" ")}`;
  }
}

export class Stage {
  readonly #deps: StageDeps;
  readonly #input: StageInput;
  /** Keys of the parent and of each step. */
  readonly #keys: readonly string[];
  /** Contexts before each step, and after the last one. */
  readonly #contexts: readonly StepContext[];
  #made: Promise<StepResult> | undefined;

  constructor(deps: StageDeps, input: StageInput) {
    this.#deps = deps;
    this.#input = input;
    const keys = [input.parent.key];
    const contexts = [initialStepContext(input.parent.image)];
    for (const step of input.steps) {
      const source = step.type === "copy" && step.stage !== undefined ? step.stage : undefined;
      const key = source === undefined ? undefined : input.getStage(source).key;
      keys.push(
        keyAfter(keys.at(-1) ?? "", step, step.type === "run" ? deps.restrictionsKey : key),
      );
      contexts.push(afterStep(contexts.at(-1) ?? initialStepContext(input.parent.image), step));
    }
    this.#keys = keys;
    this.#contexts = contexts;
  }

  /** Cache key of the stage's files. */
  get key(): string {
    return this.#keys.at(-1) ?? "";
  }

  /** Keys of all states on the way, also of the stages that this one is made from. */
  get keys(): readonly string[] {
    const { steps, getStage } = this.#input;
    const copied = steps.flatMap((step) => (step.type === "copy" ? (step.stage ?? []) : []));
    return [...copied.flatMap((name) => getStage(name).keys), ...this.#keys];
  }

  /** Reports whether a step is run again although its result is cached. */
  get isForced(): boolean {
    return this.#deps.force || this.#input.steps.some((step) => step.force === true);
  }

  get context(): StepContext {
    return this.#contexts.at(-1) ?? initialStepContext(this.#input.parent.image);
  }

  get parent(): StageParent {
    return this.#input.parent;
  }

  get changesFiles(): boolean {
    return this.#input.steps.some(changesFiles);
  }

  /** Runs the steps that no earlier build has done. Later calls get the same result. */
  make(): Promise<StepResult> {
    return (this.#made ??= this.#make());
  }

  /** Unpins the cached result when the build no longer needs it. */
  async release(): Promise<void> {
    const made = await this.#made?.catch(() => undefined);
    if (made !== undefined) this.#deps.cache.release(made);
  }

  async #make(): Promise<StepResult> {
    const { cache, announce, force } = this.#deps;
    const { steps, parent, location } = this.#input;
    const forced = force ? 0 : steps.findIndex((step) => step.force === true);
    const known = forced < 0 ? steps.length : forced;
    const again = this.#keys[known + 1];
    // Invalidate first: if that fails, no cache entry is pinned yet.
    if (again !== undefined) await cache.forget(again);
    const found = await cache.find(this.#keys.slice(0, known + 1));
    const result = found ?? (await parent.boot());
    const first = found === undefined ? 0 : this.#keys.indexOf(found.key);
    if (first > 0) {
      const text = `${location(first - 1)} and all before it are known from an earlier build`;
      announce(text, { index: first - 1, state: "cached" });
    }
    return steps.slice(first).some(changesFiles) ? this.#run(result, first) : result;
  }

  /** Runs the steps from `first` on. Releases `from`. */
  async #run(from: StepResult, first: number): Promise<StepResult> {
    const { cache } = this.#deps;
    const { steps } = this.#input;
    let result = from;
    let guest: BuildGuest | undefined;
    try {
      guest = await BuildGuest.start(this.#deps, from);
      let isSaved = true;
      for (let index = first; index < steps.length; index++) {
        const step = steps[index];
        if (step === undefined) break;
        await this.#announced(guest, index, step);
        isSaved &&= !changesFiles(step);
        const isLast = !steps.slice(index + 1).some(changesFiles);
        const isWhole = step.partial !== true;
        const isDue = isLast || (isWhole && (step.type === "run" || step.type === "copy"));
        if (isSaved || !isDue) continue;
        const next = await guest.save(this.#pathTo(index, result), isLast);
        cache.release(result);
        result = next;
        isSaved = true;
      }
    } catch (error) {
      cache.release(result);
      await guest?.end();
      throw error;
    }
    await guest.end().catch((error: unknown) => {
      cache.release(result);
      throw error;
    });
    return result;
  }

  /** Keys of everything that the state after a step depends on. */
  #pathTo(index: number, { path }: StepResult): string[] {
    const copied = this.#input.steps
      .slice(0, index + 1)
      .flatMap((step) => (step.type === "copy" && step.stage !== undefined ? [step.stage] : []));
    const others = copied.flatMap((name) => this.#input.getStage(name).keys);
    return [...new Set([...path, ...others, ...this.#keys.slice(0, index + 2)])];
  }

  async #announced(guest: BuildGuest, index: number, step: BuildStep): Promise<void> {
    const { announce, signal } = this.#deps;
    const location = this.#input.location(index);
    signal.throwIfAborted();
    const text = `${location}: ${describeStep(step).slice(0, MAX_STEP_CHARACTERS)}`;
    announce(text, { index, state: "started" });
    try {
      await this.#step(guest, index, step);
    } catch (error) {
      throw signal.aborted ? signal.reason : withLocation(error, location);
    }
  }

  async #step({ access, secrets }: BuildGuest, index: number, step: BuildStep): Promise<void> {
    const context = this.#contexts[index] ?? this.context;
    const next = this.#contexts[index + 1] ?? this.context;
    const { archives } = this.#deps;
    switch (step.type) {
      case "run": {
        const user = step.user ?? context.user;
        const { words: argv, input } = step;

        // As in a container, also if the image only names the folder or a step has removed it.
        if (context.workingDir !== "/") await access.folders.make(context.workingDir, { user: "" });
        await secrets.during(step.secrets ?? [], stepEnvironment(context), (env) =>
          runCommand(
            access,
            { argv, env, user, workingDir: context.workingDir, input },
            this.#deps,
          ),
        );
        return endOthers(access);
      }
      case "workdir":
        await access.folders.make(next.workingDir, { user: context.user });
        return;
      case "user":
        if (step.create === true) await ensureUser(access, archives, next.user);
        return;
      case "copy":
        return this.#copy(access, context, step);
      default:
    }
  }

  async #copy(access: BuildGuest["access"], context: StepContext, step: CopyStep): Promise<void> {
    const { archives, upload, clock } = this.#deps;
    const given = expandText(step.to, context);
    const slash = /(^|\/)\.{0,2}$/.test(given) ? "/" : "";
    const mode = step.mode ?? step.chmod;
    const input: CopyInput = {
      access,
      archives,
      clock,
      sources: step.sources.map((source) => expandText(source, context)),
      to: `${absolutePath(context.workingDir, given)}${slash}`,
      owner: copyOwner(step, context),
      exclude: step.exclude && new IgnorePatterns(step.exclude.map(toByteString)),
      mode: mode === undefined ? undefined : parseModeChange(mode),
    };
    const { upload: hash = "", stage, times, parents = false } = step;
    if (stage === undefined) {
      const openTimes = times === undefined ? undefined : () => upload(times);
      return copyUpload(input, () => upload(hash), openTimes);
    }
    const from = await BuildGuest.start(this.#deps, await this.#input.getStage(stage).make());
    try {
      await copyFromStage(input, from.access, { parents });
    } finally {
      await from.end();
    }
  }
}

function copyOwner({ owner, keep_owner }: CopyStep, context: StepContext): CopyOwner | undefined {
  if (owner !== undefined) return { name: expandText(owner, context), isExplicit: true };
  return keep_owner === true ? undefined : { name: context.user, isExplicit: false };
}

/** Prefixes the error with the step's location. */
function withLocation(error: unknown, location: string): AppError {
  const code = isAppError(error) ? error.code : "build_step_failed";
  const meta = isAppError(error) ? error.meta : {};
  return new AppError(code, `${location}: ${errorText(error)}`, { cause: error, meta });
}
