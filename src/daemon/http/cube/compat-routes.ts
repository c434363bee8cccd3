/** Routes for the versions that replicas match, and the baselines of those without any. */
import { z } from "zod";
import type { TemplateCompatRow } from "../../../domain/index.ts";
import { AppError } from "../../../domain/index.ts";
import { callContext } from "../v1/templates.ts";
import { matrixPages, wholeList } from "../kit/whole-list.ts";
import { setSubject } from "../middleware/audit-subject.ts";
import { readCubeBody, required } from "./body.ts";
import { envelopeResponse, envelope } from "./envelope.ts";
import { fields } from "./fields.ts";
import { AS_UNKNOWN } from "./codes.ts";
import type { CubeRoute } from "./route.ts";

const rowView = ({ template_id, instance_type, overall, nodes }: TemplateCompatRow) => ({
  template_id,
  instance_type,
  overall,
  nodes: nodes.map(
    ({ healthy: _healthy, compat_policy: _policy, deltas: _deltas, ...versions }) => versions,
  ),
});

const matrix: CubeRoute = {
  method: "get",
  path: "/cube/template/compat",
  role: "read",
  target: "local",
  ownership: "none",
  retCodes: AS_UNKNOWN,
  async handle({ services }, c) {
    await services.status.caughtUp?.();
    const {
      stale_templates,
      stale_snapshots = 0,
      ...counts
    } = services.compat.matrix({ limit: 1 }).summary;
    // Snapshots count as templates.
    const summary = { stale_templates: stale_templates + stale_snapshots, ...counts };
    return wholeList(matrixPages(services), rowView, (templates) =>
      envelope(c, { data: { summary, templates } }),
    );
  },
};

const changeFields = fields({
  requestID: "request_id",
  action: "action",
  template_id: "template_id",
  node_ids: "node_ids",
  all_nodes: "all_nodes",
});
const changeSchema = z.object({
  action: z.string().default(""),
  template_id: z.string().optional(),
  node_ids: z.array(z.string().trim().min(1).max(256)).max(1_000).default([]),
  all_nodes: z.boolean().default(false),
});

const change: CubeRoute = {
  method: "post",
  path: "/cube/template/compat",
  role: "write",
  target: "local",
  ownership: "none",
  retCodes: AS_UNKNOWN,
  async handle(deps, c) {
    const body = await readCubeBody(deps, c, changeFields, changeSchema);
    const { action, template_id, node_ids, all_nodes } = body;
    if (action === "adopt_baseline") {
      const id = required(template_id, "template_id");
      setSubject(deps, c, { noun: "templates", text: id });
      const { updated } = await deps.services.compat.adoptBaseline(id, callContext(c));
      return envelopeResponse(c, { updated });
    }
    if (action !== "rescan") {
      throw new AppError("invalid_request", "unsupported template compat action");
    }
    if (node_ids.length === 0 && !all_nodes) {
      throw new AppError("invalid_request", "node_ids or all_nodes is required");
    }
    await deps.services.compat.rescan({ node_ids, all_nodes }, callContext(c));
    return envelopeResponse(c);
  },
};

export const compatRoutes: readonly CubeRoute[] = [matrix, change];
