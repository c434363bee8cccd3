/** Shows the request that a sandbox would be started with. */
import { ANNOTATIONS } from "../../../domain/index.ts";
import { SandboxRequestBody } from "../v1/schemas.ts";
import { readCubeBody, required } from "./body.ts";
import { envelopeResponse } from "./envelope.ts";
import { sandboxRequestFields } from "./request-fields.ts";
import { hostRequestView, requestView } from "./request-view.ts";
import type { CubeRoute } from "./route.ts";

export const previewRoute: CubeRoute = {
  method: "post",
  path: "/cube/sandbox/preview",
  role: "read",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const request = await readCubeBody(deps, c, sandboxRequestFields, SandboxRequestBody);
    const named = request.annotations?.[ANNOTATIONS.templateId];
    const id = required(named || request.template_id, "template_id");
    const rendered = deps.services.templates.renderRequest(id, request);
    return envelopeResponse(c, {
      api_request: requestView(rendered.api_request),
      merged_request: requestView(rendered.merged_request),
      cubelet_request: hostRequestView(rendered),
    });
  },
};
