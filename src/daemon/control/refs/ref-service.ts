/** Lists the runtime refs of all nodes, and takes those of runtimes outside of this daemon. */
import { AppError, type RefService, type TemplateService } from "../../../domain/index.ts";
import type { ClusterRefs } from "./ref-rpc.ts";
import type { RuntimeRefs } from "./runtime-refs.ts";

export interface RefServiceDeps {
  readonly refs: Pick<RuntimeRefs, "fail" | "refresh">;
  readonly clusterRefs: ClusterRefs;
  readonly templates: Pick<TemplateService, "get">;
}

export function createRefService(deps: RefServiceDeps): RefService {
  return {
    async list(id, limit) {
      const templateId = deps.templates.get(id).template_id;
      const { refs, count, unanswered } = await deps.clusterRefs.find({ templateId }, limit);
      return { items: refs, count, unanswered };
    },
    async findBySandbox(sandboxId) {
      const { refs, unanswered } = await deps.clusterRefs.find({ sandboxId });
      const [newest] = [...refs].sort((a, b) => (a.attached_at < b.attached_at ? 1 : -1));
      if (newest !== undefined) return newest;
      const silent = unanswered.map(({ node_id }) => node_id).sort();
      throw new AppError(
        "runtime_ref_not_found",
        `sandbox ${JSON.stringify(sandboxId)} has no active runtime ref` +
          (silent.length === 0 ? "" : `; no response from ${silent.join(", ")}`),
        { meta: { unanswered: silent } },
      );
    },
    acquire: (request) => deps.clusterRefs.acquire(request),
    release: (sandboxId, reason) => deps.clusterRefs.release(sandboxId, reason),
    async observe(observed) {
      if ("error" in observed) await deps.refs.fail(observed.error, "runtime");
      else await deps.refs.refresh(observed.observed, "runtime");
    },
  };
}
