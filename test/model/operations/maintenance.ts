/** An operator's regular work, which must take nothing away that is in use. */
import type { TemplateInfo } from "../../../src/domain/index.ts";
import type { RequestParts } from "../client.ts";
import { OPERATOR } from "../model.ts";
import { changeNothing, onSource, sdkRoutes, type Action, type Operation } from "../operation.ts";
import { isTemplate } from "./templates.ts";

const define = (
  name: string,
  weight: number,
  requests: Record<string, RequestParts>,
): Operation => ({
  name,
  weight,
  routes: Object.keys(requests),
  plan: ({ route }): Action => ({
    caller: OPERATOR,
    send: (api) => api.send(route, requests[route]),
    refusals: () => [],
    apply: changeNothing,
  }),
});

const adoptVersions = onSource({
  name: "adopt versions",
  weight: 4,
  routes: [
    "POST /v1/templates/{id}/compat/adopt",
    ...sdkRoutes("POST", "/templates/compat/{id}/adopt-baseline"),
  ],
  caller: "operator",
  accepts: isTemplate,
  plan: () => ({ apply: changeNothing }),
});

const undeleteArtifact = onSource({
  name: "undelete the artifact of",
  weight: 2,
  routes: ["POST /v1/artifacts/{id}/undelete"],
  caller: "operator",
  isExclusive: true,
  accepts: isTemplate,
  plan: ({ id }, { route }) => ({
    async send(api) {
      const { artifact_id } = await api.get<TemplateInfo>("/v1/templates/{id}", id);
      return api.send(route, { params: [artifact_id] });
    },
    // The removal of an artifact that a template uses is never due.
    refusals: () => ["wrong_status"],
    apply: changeNothing,
  }),
});

export const MAINTENANCE_OPERATIONS = [
  define("gc", 12, { "POST /v1/gc": {} }),
  define("prune", 8, { "POST /v1/prune": { body: { build_cache: { all_projects: true } } } }),
  define("apply retention", 2, { "POST /v1/retention": { query: { unused_ttl: "720h" } } }),
  define("check versions", 4, {
    "POST /v1/compat/rescan": { body: { all_nodes: true } },
    "POST /v1/compat/resnapshot/resume": {},
    "POST /cube/template/compat": { body: { action: "rescan", all_nodes: true } },
  }),
  adoptVersions,
  undeleteArtifact,
];
