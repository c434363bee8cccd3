/**
 * The cache keys of a stage's states. A content key follows the files that steps have copied from
 * other stages, so these stages must be built first. A request key follows the steps of these
 * stages instead, so an unchanged build finds its result at once. Both keys are equal up to the
 * first copy from a stage.
 */
import {
  stepEnvironment,
  type BuildStep,
  type CopyStep,
  type StepContext,
} from "../../../domain/index.ts";
import { keyAfter, sha256 } from "./step-cache.ts";

export type StageCopy = CopyStep & { readonly stage: string };

export const isStageCopy = (step: BuildStep | undefined): step is StageCopy =>
  step?.type === "copy" && step.stage !== undefined;

/** The state of a stage after some of its steps. */
export interface StageState {
  /** The number of these steps, which is the index of the next step. */
  readonly index: number;
  /** Content keys of the states on the way, ending with this state's key. */
  readonly path: readonly string[];
}

export const lastKey = (path: readonly string[]): string => path.at(-1) ?? "";

interface KeysInput {
  readonly steps: readonly BuildStep[];
  /** Before the first step. */
  readonly context: StepContext;
  readonly restrictionsKey: string | undefined;
  /** The request path of the parent. */
  readonly parentPath: readonly string[];
  readonly getSource: (name: string) => StageKeys;
}

export class StageKeys {
  readonly #input: KeysInput;
  /** Of the parent and of each step. */
  readonly requestKeys: readonly string[];
  /** Request keys of all that the stage depends on, also in other stages, ending with its own. */
  readonly requestPath: readonly string[];

  constructor(input: KeysInput) {
    this.#input = input;
    const keys = [lastKey(input.parentPath)];
    for (const [index, step] of input.steps.entries()) {
      const source = isStageCopy(step) ? lastKey(input.getSource(step.stage).requestKeys) : "";
      keys.push(this.#keyAfter(lastKey(keys), index, source));
    }
    this.requestKeys = keys;
    this.requestPath = this.requestPathTo(input.steps.length);
  }

  requestPathTo(index: number): string[] {
    const others = [...this.#listSources(0, index)].flatMap((source) => source.requestPath);
    const own = this.requestKeys.slice(0, index + 1);
    return [...new Set([...this.#input.parentPath, ...others, ...own])];
  }

  /**
   * Lists the request keys by which a result may be found, up to that state. States between two
   * copies from one stage are left out: that stage may have been evicted and built again with other
   * files, and the image would mix the files of both builds.
   */
  listUsableRequestKeys(last: number): string[] {
    return this.requestKeys.slice(0, last + 1).filter((_, index) => {
      const later = this.#listSources(index);
      return ![...this.#listSources(0, index)].some((source) => later.has(source));
    });
  }

  /** A key in the path of every result of the next step's copy, whatever its files were. */
  anyContentKey({ index, path }: StageState): string {
    return this.#keyAfter(lastKey(path), index, "any content");
  }

  /** @param digest of the copied files, if the next step copies from a stage */
  stateAfter(state: StageState, digest?: string): StageState {
    const { index, path } = state;
    const key = this.#keyAfter(lastKey(path), index, digest && `content ${digest}`);
    const copy = digest === undefined ? [] : [this.anyContentKey(state)];
    return { index: index + 1, path: [...path, ...copy, key] };
  }

  #listSources(from: number, to?: number): Set<StageKeys> {
    const { steps, getSource } = this.#input;
    const copies = steps.slice(from, to).filter(isStageCopy);
    return new Set([...new Set(copies.map(({ stage }) => stage))].map(getSource));
  }

  #keyAfter(key: string, index: number, source: string | undefined): string {
    const { steps, context, restrictionsKey } = this.#input;
    const step = steps[index];
    if (step === undefined) return key;
    // Parents with equal files share their key, but may differ in variables, user and folder.
    const { user, workingDir } = context;
    const before = index === 0 ? sha256([key, stepEnvironment(context), user, workingDir]) : key;
    if (isStageCopy(step)) return keyAfter(before, { ...step, stage: "" }, source);
    return keyAfter(before, step, step.type === "run" ? restrictionsKey : undefined);
  }
}
