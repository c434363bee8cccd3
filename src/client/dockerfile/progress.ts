/**
 * Shows a build's log as progress: `[3/9] RUN npm ci`, or `[test 3/9]` where there are several
 * stages; cached steps; and output.
 */
import type { BuildStage, JobLogLine } from "../../domain/index.ts";

/** An instruction that changes files. Some are made of several steps. */
interface ProgressItem {
  /** Positions of its first and last step in the stage. */
  readonly first: number;
  last: number;
  readonly label: string;
}

function progressItems({ steps }: BuildStage, labels: readonly string[]): ProgressItem[] {
  const items: ProgressItem[] = [];
  for (const [index, { type, at }] of steps.entries()) {
    if (!["run", "copy", "workdir"].includes(type)) continue;
    const label = labels[index] ?? "";
    const before = items.at(-1);
    if (before?.label === label && steps[before.last]?.at === at) before.last = index;
    else items.push({ first: index, last: index, label });
  }
  return items;
}

export class BuildProgress {
  readonly #stages: readonly BuildStage[];
  /** By stage. */
  readonly #items: readonly (readonly ProgressItem[])[];
  #current: ProgressItem | undefined;

  constructor(stages: readonly BuildStage[], labels: readonly (readonly string[])[]) {
    this.#stages = stages;
    this.#items = stages.map((stage, at) => progressItems(stage, labels[at] ?? []));
  }

  /** Returns the lines to show for a line of the job's log. */
  read({ level, message, step }: Pick<JobLogLine, "level" | "message" | "step">): string[] {
    // The error that ends the build is shown last.
    if (step === undefined) return level === "error" ? [] : [message];
    const { stage, index, state } = step;
    const items = this.#items[stage] ?? [];
    if (state === "cached") {
      const cached = items.filter(({ last }) => last <= index);
      return cached.map((item) => `${this.#line(stage, item)} (cached)`);
    }
    const item = items.find(({ first, last }) => first <= index && index <= last);
    if (item === undefined || item === this.#current) return [];
    this.#current = item;
    return [this.#line(stage, item)];
  }

  /** Stages run in the order in which they are needed, so each has numbers of its own. */
  #line(stage: number, item: ProgressItem): string {
    const own = this.#items[stage] ?? [];
    const isOnly = this.#items.every((items) => items === own || items.length === 0);
    const name = isOnly ? "" : `${this.#stages[stage]?.name ?? stage} `;
    return `[${name}${own.indexOf(item) + 1}/${own.length}] ${item.label}`;
  }
}
