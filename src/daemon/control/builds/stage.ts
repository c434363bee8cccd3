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
  type CopyStep,
  type JobLogLine,
  type ImageConfig,
  type StepContext,
} from "../../../domain/index.ts";
import { BuildGuest, type GuestDeps } from "./build-guest.ts";
import { ensureUser, type CopyOwner } from "./build-user.ts";
import { copyUpload, type CopyInput } from "./copy-files.ts";
import type { StageSelection } from "./copy-from-stage.ts";
import { endOthers, runCommand, type StepLog } from "./run-command.ts";
import { StageKeys, isStageCopy, lastKey, type StageState } from "./stage-keys.ts";
import { StageReader } from "./stage-reader.ts";
import { hasKey, type StepResult } from "./step-cache.ts";

export interface StageDeps extends GuestDeps, StepLog {
  readonly archives: Archives;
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
  readonly requestPath: readonly string[];
  /** Returns the path of content keys, for which a stage has to be built. */
  readonly resolvePath: () => Promise<readonly string[]>;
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

/** A state, and the pinned result that has its files. */
interface SavedState {
  readonly state: StageState;
  readonly result: StepResult;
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
  readonly keys: StageKeys;
  /** Contexts before each step, and after the last one. */
  readonly #contexts: readonly StepContext[];
  /** Index of the first step that ignores the cache, or the number of steps. */
  readonly #firstForced: number;
  readonly #reader: StageReader;
  #made: Promise<SavedState> | undefined;
  /** The latest result that the stage has reached. */
  #pinned: StepResult | undefined;

  constructor(deps: StageDeps, input: StageInput) {
    const { steps, parent, getStage } = input;
    this.#deps = deps;
    this.#input = input;
    const context = initialStepContext(parent.image);
    const contexts = [context];
    for (const [index, step] of steps.entries()) {
      try {
        contexts.push(afterStep(contexts.at(-1) ?? context, step));
      } catch (error) {
        throw withLocation(error, input.location(index));
      }
    }
    this.#contexts = contexts;
    this.keys = new StageKeys({
      steps,
      context,
      restrictionsKey: deps.restrictionsKey,
      parentPath: parent.requestPath,
      getSource: (name) => getStage(name).keys,
    });
    const forced = steps.findIndex((step) => deps.force || step.force === true);
    this.#firstForced = forced < 0 ? steps.length : forced;
    this.#reader = new StageReader(deps);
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
  async make(): Promise<StepResult> {
    return (await this.#makeOnce()).result;
  }

  /** Builds the stage, and returns the content keys that lead to its end. */
  async resolvePath(): Promise<readonly string[]> {
    return (await this.#makeOnce()).state.path;
  }

  /** Unpins the cached result when the build no longer needs it, also after a failure. */
  async release(): Promise<void> {
    await this.#made?.catch(() => undefined);
    this.#replacePinned(undefined);
  }

  /** Takes over the pin of that result, and unpins the result before it. */
  #replacePinned<Result extends StepResult | undefined>(result: Result): Result {
    if (this.#pinned !== undefined) this.#deps.cache.release(this.#pinned);
    this.#pinned = result;
    return result;
  }

  #makeOnce(): Promise<SavedState> {
    return (this.#made ??= this.#make().finally(() => this.#reader.close()));
  }

  async #make(): Promise<SavedState> {
    const { cache, announce } = this.#deps;
    const { steps, location } = this.#input;
    const again = this.keys.requestKeys[this.#firstForced + 1];
    if (again !== undefined) await cache.forget(again);
    const start = await this.#findStart();
    let { state } = start;
    if (state.index > 0) {
      const text = `${location(state.index - 1)} and all before it are known from an earlier build`;
      announce(text, { index: state.index - 1, state: "cached" });
    }
    if (steps.slice(state.index).some(changesFiles)) return this.#run(start);
    while (state.index < steps.length) state = await this.#advance(state);
    return { state, result: start.result };
  }

  /** Finds the result of the most steps: first by the request, and from there by content. */
  async #findStart(): Promise<SavedState> {
    const { cache } = this.#deps;
    const { parent } = this.#input;
    const usable = this.keys.listUsableRequestKeys(this.#firstForced);
    const known = this.#replacePinned(await cache.find(usable));
    const first =
      known === undefined
        ? { index: 0, path: await parent.resolvePath() }
        : { index: this.keys.requestKeys.findIndex((key) => hasKey(known, key)), path: known.path };
    const later = await this.#listStatesAfter(first);
    const found = await cache.find(later.map(({ path }) => lastKey(path)));
    const result = found ?? known ?? (await parent.boot());
    if (result !== known) this.#replacePinned(result);
    const state = later.find(({ path }) => lastKey(path) === found?.key);
    if (state !== undefined) await cache.addAlias(result, this.keys.requestPathTo(state.index));
    return { state: state ?? first, result };
  }

  /** Lists the following states that may be cached. Builds the stages from which they copy. */
  async #listStatesAfter(first: StageState): Promise<StageState[]> {
    const { steps, getStage } = this.#input;
    const states: StageState[] = [];
    let state = first;
    for (const step of steps.slice(first.index, this.#firstForced)) {
      let digest: string | undefined;
      if (isStageCopy(step)) {
        if (!this.#deps.cache.hasResultAfter(this.keys.anyContentKey(state))) break;
        const context = this.#contexts[state.index] ?? this.context;
        digest = await this.#located(state.index, () =>
          this.#reader.digest(getStage(step.stage), toSelection(step, context)),
        );
      }
      state = this.keys.stateAfter(state, digest);
      states.push(state);
    }
    return states;
  }

  /** Returns the state after a step that has run. A forced step replaces its earlier results. */
  async #advance(state: StageState, digest?: string): Promise<StageState> {
    const next = this.keys.stateAfter(state, digest);
    const key = lastKey(next.path);
    const isForgotten = key === this.keys.requestKeys[next.index];
    if (state.index === this.#firstForced && !isForgotten) await this.#deps.cache.forget(key);
    return next;
  }

  /** Runs the remaining steps. */
  async #run({ state, result }: SavedState): Promise<SavedState> {
    const { cache, announce } = this.#deps;
    const { steps, location } = this.#input;
    const guest = await BuildGuest.start(this.#deps, result);
    try {
      let isSaved = true;
      for (const step of steps.slice(state.index)) {
        const { index } = state;
        const digest = await this.#located(index, async () => {
          const text = `${location(index)}: ${describeStep(step).slice(0, MAX_STEP_CHARACTERS)}`;
          announce(text, { index, state: "started" });
          if (step.type === "run") await this.#reader.close();
          if (step.type === "copy") return this.#copy(guest, index, step);
          await this.#step(guest, index, step);
          return undefined;
        });
        state = await this.#advance(state, digest);
        isSaved &&= !changesFiles(step);
        const isLast = !steps.slice(index + 1).some(changesFiles);
        const isWhole = step.partial !== true;
        const isDue = isLast || (isWhole && (step.type === "run" || step.type === "copy"));
        if (isSaved || !isDue) continue;
        result = this.#replacePinned(await guest.save(state.path, isLast));
        await cache.addAlias(result, this.keys.requestPathTo(state.index));
        isSaved = true;
      }
      return { state, result };
    } finally {
      await guest.end();
    }
  }

  /** Reports a failure of the work as a failure of that step. */
  async #located<T>(index: number, work: () => Promise<T>): Promise<T> {
    const { signal } = this.#deps;
    signal.throwIfAborted();
    try {
      return await work();
    } catch (error) {
      throw signal.aborted ? signal.reason : withLocation(error, this.#input.location(index));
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
      default:
    }
  }

  /** @returns the digest of the files, if they come from a stage */
  async #copy({ access }: BuildGuest, index: number, step: CopyStep): Promise<string | undefined> {
    const { archives, upload, clock, cache } = this.#deps;
    const context = this.#contexts[index] ?? this.context;
    const selection = toSelection(step, context);
    const given = expandText(step.to, context);
    const slash = /(^|\/)\.{0,2}$/.test(given) ? "/" : "";
    const mode = step.mode ?? step.chmod;
    const input: CopyInput = {
      access,
      archives,
      clock,
      sources: selection.sources,
      to: `${absolutePath(context.workingDir, given)}${slash}`,
      owner: copyOwner(step, context),
      exclude: step.exclude && new IgnorePatterns(step.exclude.map(toByteString)),
      mode: mode === undefined ? undefined : parseModeChange(mode),
    };
    const { upload: hash = "", stage, times } = step;
    if (stage === undefined) {
      const openTimes = times === undefined ? undefined : () => upload(times);
      await copyUpload(input, () => upload(hash), openTimes);
      return undefined;
    }
    const files = await this.#reader.scan(this.#input.getStage(stage), selection);
    // Files that have changed since the scan get a random digest, which no other copy matches.
    return (await files.copy(input)) ? files.digest : cache.allocate().id;
  }
}

const toSelection = (step: CopyStep, context: StepContext): StageSelection => ({
  sources: step.sources.map((source) => expandText(source, context)),
  exclude: step.exclude ?? [],
  parents: step.parents ?? false,
});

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
