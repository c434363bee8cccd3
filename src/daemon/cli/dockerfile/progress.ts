/**
 * Shows a build's log as progress: `[3/9] RUN npm ci`, or `[test 3/9]` where there are several
 * stages; cached steps; and output.
 */
import type { BuildStage } from "../../../domain/index.ts";

interface ProgressItem {
  readonly stage: number;
  /** Location of the instruction, such as `Dockerfile:12`. */
  readonly at: string;
  readonly label: string;
  /** Index of its last step in the stage. */
  readonly last: number;
}

const BEGUN = /^(?:RUN|COPY|WORKDIR|USER|ENV|ARG) /;
const KNOWN = " and all before it are known from an earlier build";

/** Finds the instructions that change files. Some are made of several steps. */
function progressItems(
  stages: readonly BuildStage[],
  labels: readonly (readonly string[])[],
): ProgressItem[] {
  const items = new Map<string, ProgressItem>();
  for (const [stage, { steps }] of stages.entries()) {
    for (const [last, { type, at = "" }] of steps.entries()) {
      if (!["run", "copy", "workdir"].includes(type)) continue;
      const label = items.get(at)?.label ?? labels[stage]?.[last] ?? "";
      items.set(at, { stage, at, label, last });
    }
  }
  return [...items.values()];
}

export class BuildProgress {
  readonly #stages: readonly BuildStage[];
  readonly #items: readonly ProgressItem[];
  #current = "";

  constructor(stages: readonly BuildStage[], labels: readonly (readonly string[])[]) {
    this.#stages = stages;
    this.#items = progressItems(stages, labels);
  }

  /** Returns the lines to show for a message of the job's log. */
  read(message: string): string[] {
    const known = message.endsWith(KNOWN) ? message.slice(0, -KNOWN.length) : undefined;
    if (known !== undefined) return this.#known(known);
    const [, at = "", text = ""] = /^(.*?:\d+): ([^]*)$/.exec(message) ?? [];
    if (this.#findLastStep(at) === undefined) return [message];
    // Any other message with this location is the error that ends the build, which is shown last.
    if (!BEGUN.test(text) || at === this.#current) return [];
    this.#current = at;
    return this.#items.flatMap((one, index) => (one.at === at ? [this.#line(one, index)] : []));
  }

  /** Stages run in the order in which they are needed, so each has numbers of its own. */
  #line({ label, stage }: ProgressItem, index: number): string {
    const own = this.#items.filter((one) => one.stage === stage);
    const before = this.#items.slice(0, index).filter((one) => one.stage === stage).length;
    const isOnly = own.length === this.#items.length;
    const name = isOnly ? "" : `${this.#stages[stage]?.name ?? stage} `;
    return `[${name}${before + 1}/${own.length}] ${label}`;
  }

  #known(at: string): string[] {
    const position = this.#findLastStep(at);
    return this.#items.flatMap((one, index) =>
      one.stage === position?.stage && one.last <= position.step
        ? [`${this.#line(one, index)} (cached)`]
        : [],
    );
  }

  /** Finds the last step of an instruction. */
  #findLastStep(at: string): { stage: number; step: number } | undefined {
    for (const [stage, { steps }] of this.#stages.entries()) {
      const step = steps.findLastIndex((one) => one.at === at);
      if (step >= 0) return { stage, step };
    }
    return undefined;
  }
}
