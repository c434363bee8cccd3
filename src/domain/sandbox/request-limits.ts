/** Limits the labels and the environment of a new sandbox. */
import { sandboxLabelProblems } from "../base/labels.ts";
import { environmentSizeProblems } from "../base/request-rules.ts";
import type { SandboxRequest } from "../records/request-schema.ts";
import { toGuestSpec } from "../template/create-request.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";
import { assertNoProblems } from "../base/field-problems.ts";

/**
 * A stored template may have a larger environment. It still starts, as long as the
 * request adds nothing.
 * @param effective the template's request, with the variables of `request`
 * @throws AppError invalid_request
 */
export function assertSandboxSizes(request: RunSandboxRequest, effective: SandboxRequest): void {
  const addsVariables = Object.keys(request.env ?? {}).length > 0;
  assertNoProblems([
    ...sandboxLabelProblems(request.labels),
    ...(addsVariables ? environmentSizeProblems(toGuestSpec(effective).env, "/env") : []),
  ]);
}
