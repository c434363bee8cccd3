/** Handles queries about sandboxes. */
import {
  AppError,
  selectSandboxes,
  type SandboxInfo,
  type SandboxQueries,
} from "../../../domain/index.ts";
import type { SandboxRpc } from "./sandbox-rpc.ts";
import type { Sandboxes } from "./sandboxes.ts";

export interface SandboxQueryDeps {
  readonly sandboxes: Pick<Sandboxes, "list" | "ended" | "measure">;
  readonly sandboxRpc: Pick<SandboxRpc, "list">;
}

export function createSandboxQueries({ sandboxes, sandboxRpc }: SandboxQueryDeps): SandboxQueries {
  const find = (all: readonly SandboxInfo[], id: string): SandboxInfo | undefined =>
    all.find(({ sandbox_id }) => sandbox_id === id) ?? all.find(({ name }) => name === id);
  return {
    sandboxes: () => sandboxes.list(),
    sandboxStats: (idOrName) => sandboxes.measure(idOrName),
    sandbox(id, { all = false } = {}) {
      const found = find(sandboxes.list(), id) ?? (all ? find(sandboxes.ended(), id) : undefined);
      if (found !== undefined) return found;
      throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(id)} not found`);
    },
    async listSandboxes(filter = {}) {
      if (filter.cluster === true) return sandboxRpc.list(filter);
      const ended = filter.all === true ? sandboxes.ended() : [];
      return selectSandboxes([...sandboxes.list(), ...ended], filter);
    },
  };
}
