/** Keeps the node's rules current in the filters of all guests. */
import type { NodeNetworkSource } from "../../../domain/index.ts";
import type { FilterConnection } from "./filter-connection.ts";
import { formatNodeRules } from "./filter-rules.ts";

export class NodeRules {
  readonly #filters = new Set<FilterConnection>();
  #text: string;

  /** @param source absent when the node denies nothing */
  constructor(source: NodeNetworkSource | undefined) {
    const format = () =>
      formatNodeRules(source?.current() ?? { mode: "open", allow: [], deny: [], hosts: [] });
    this.#text = format();
    source?.onChange(() => {
      this.#text = format();
      for (const filter of this.#filters) void this.#send(filter);
    });
  }

  get text(): string {
    return this.#text;
  }

  /** Gives the filter the rules, now and after each change. */
  add(filter: FilterConnection): Promise<void> {
    this.#filters.add(filter);
    return this.#send(filter);
  }

  remove(filter: FilterConnection): void {
    this.#filters.delete(filter);
  }

  /** A failure closes the connection, and a filter without a connection is replaced. */
  async #send(filter: FilterConnection): Promise<void> {
    await filter.send(this.#text).catch(() => undefined);
  }
}
