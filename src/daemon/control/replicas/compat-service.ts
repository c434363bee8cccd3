/** Offers the compat matrix, scans and the rebuilding of stale replicas, for templates by name. */
import type { CompatService, TemplateService } from "../../../domain/index.ts";
import type { Compat } from "./compat.ts";
import type { ResnapshotWorker } from "./resnapshot.ts";

export interface CompatServiceDeps {
  readonly compat: Compat;
  readonly resnapshot: Pick<ResnapshotWorker, "view" | "resume">;
  readonly templates: Pick<TemplateService, "get"> & { filterId(idOrName: string): string };
}

export const createCompatService = ({
  compat,
  resnapshot,
  templates,
}: CompatServiceDeps): CompatService => ({
  ...compat,
  matrix: ({ template_id, ...page } = {}) =>
    compat.matrix(
      template_id === undefined ? page : { ...page, template_id: templates.filterId(template_id) },
    ),
  adoptBaseline: (id) => compat.adopt(templates.get(id).template_id),
  resnapshot: () => resnapshot.view(),
  resumeResnapshot: () => resnapshot.resume(),
});
