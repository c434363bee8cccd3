/** Tells the scheduler which template a request means, and where the request's volumes are. */
import {
  assertMayRun,
  isAppError,
  qualifiedName,
  type TemplateService,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Durability } from "../../ownership/copies/durability.ts";
import type { StartLookups } from "../../scheduler/start.ts";
import { idOfTemplateOrSnapshot } from "../../snapshots/snapshot-names.ts";
import { templateNames } from "../../templates/template-names.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";

interface LookupDeps extends NodeDeps<"nodeId" | "catalog" | "records"> {
  readonly templates: Pick<TemplateService, "get" | "resolve">;
  readonly volumeService: NodeVolumes;
  readonly durability: Pick<Durability, "lostVolumes">;
}

export function createStartLookups(deps: LookupDeps): StartLookups {
  const { nodeId, catalog, templates, volumeService, durability } = deps;
  return {
    findTemplate(idOrName, { caller }) {
      const template_id = idOfTemplateOrSnapshot(deps.records, templates, idOrName);
      assertMayRun(caller, () => templateNames(catalog, template_id));
      return template_id;
    },
    readRequest: (id) => deps.records.get("template", id)?.request,
    assertUsable(template_id, start) {
      try {
        templates.resolve({ template_id }, start);
      } catch (error) {
        // The scheduler's own error names the drained nodes.
        if (!isAppError(error, "no_capacity")) throw error;
      }
    },
    async findVolumeNode(name, { caller }, named) {
      const key = qualifiedName(caller?.project, name);
      const other = await durability.lostVolumes.findNode(volumeService, key, named);
      if (other !== undefined || named === undefined) return other ?? nodeId;
      return (await volumeService.own(key)).length > 0 ? nodeId : named;
    },
    locateVolume: (name, { caller }) =>
      volumeService.find(qualifiedName(caller?.project, name)).then(
        ({ node_id, unreachable }) => (unreachable === true ? undefined : node_id),
        // The chosen node creates the volume, or reports the error.
        () => undefined,
      ),
  };
}
