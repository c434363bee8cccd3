/** Keeps each project's sandboxes, and the sum of what they take of its quota. */
import { sumAmounts, toAmounts, type Amounts } from "../../../../domain/index.ts";
import { SANDBOX_KEY, sandboxHolding, type Holding } from "../../quotas/holdings.ts";
import type { Sandbox } from "./sandbox.ts";

interface Project {
  /** By sandbox id. */
  readonly holdings: Map<string, Holding>;
  readonly durableIds: Set<string>;
  sum: Amounts;
}

/** No sandbox has this id. */
const REST_KEY = `${SANDBOX_KEY}*`;

const subtract = (sum: Amounts, { amounts }: Holding): Amounts =>
  toAmounts((resource) => Math.max(0, sum[resource] - (amounts[resource] ?? 0)));

export class ProjectIndex {
  readonly #projects = new Map<string, Project>();

  /** Adds the sandbox, or follows a change of its state or its disk. */
  set(sandbox: Sandbox): void {
    const { id, info, diskBytes } = sandbox;
    if (info.project === undefined) return;
    this.delete(sandbox);
    const project: Project = this.#projects.get(info.project) ?? {
      holdings: new Map(),
      durableIds: new Set(),
      sum: sumAmounts([]),
    };
    this.#projects.set(info.project, project);
    const holding = sandboxHolding(sandbox.row.info, diskBytes);
    project.holdings.set(id, holding);
    project.sum = sumAmounts([project.sum, holding.amounts]);
    if (info.durable === true) project.durableIds.add(id);
  }

  delete({ id, info: { project: name = "" } }: Sandbox): void {
    const project = this.#projects.get(name);
    const holding = project?.holdings.get(id);
    if (project === undefined || holding === undefined) return;
    project.holdings.delete(id);
    project.durableIds.delete(id);
    project.sum = subtract(project.sum, holding);
    if (project.holdings.size === 0) this.#projects.delete(name);
  }

  listIds = (name: string): string[] => [...(this.#projects.get(name)?.holdings.keys() ?? [])];
  listDurableIds = (name: string): string[] => [...(this.#projects.get(name)?.durableIds ?? [])];

  /** Lists the holdings that have one of the keys, and one more for the sum of all others. */
  listHoldings(name: string, keys: ReadonlySet<string>): Holding[] {
    const project = this.#projects.get(name);
    if (project === undefined) return [];
    const apart = [...keys]
      .filter((key) => key.startsWith(SANDBOX_KEY))
      .flatMap((key) => project.holdings.get(key.slice(SANDBOX_KEY.length)) ?? []);
    return [...apart, { key: REST_KEY, amounts: apart.reduce(subtract, project.sum) }];
  }
}
