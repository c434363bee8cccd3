/** Translates CubeAPI's request for a sandbox, which extends that of E2B. */
import { z } from "zod";
import {
  closeAllowList,
  inScope,
  sandboxTimeoutS,
  volumeMountsSchema,
  withoutFields,
  withoutUndefined,
  type NetworkConfig,
  type NodeFact,
  type RunSandboxRequest,
} from "../../../domain/index.ts";
import { notOffered, rejectUnknownFields } from "../e2b/body.ts";
import * as e2b from "../e2b/create-request.ts";
import { invalidFields } from "../kit/response.ts";
import { toVolumeName } from "./volume-names.ts";

/** The SDKs' `NEVER_TIMEOUT`. */
const NO_TIMEOUT = -1;

/** Idle seconds, or null for no timeout. */
export const idleTimeoutSchema = z
  .number()
  .int()
  .min(NO_TIMEOUT, "must be seconds, or -1 for no timeout")
  .max(sandboxTimeoutS.maxValue ?? Infinity)
  .transform((seconds) => (seconds === NO_TIMEOUT ? null : seconds));

const lifecycleSchema = z.looseObject({
  onTimeout: z.enum(["kill", "pause"]).nullish(),
  autoResume: z.boolean().nullish(),
});

const mountSchema = z.strictObject({
  name: z.string().max(256),
  path: z.string(),
  readOnly: z.boolean().optional(),
});

export const createSchema = e2b.createSchema.omit({ autoPauseMemory: true }).extend({
  timeout: idleTimeoutSchema.optional(),
  /** Replaces `autoPause` and `autoResume`. */
  lifecycle: lifecycleSchema.optional(),
  autoResume: z
    .boolean()
    .or(z.strictObject({ enabled: z.boolean() }))
    .optional(),
  distributionScope: z.array(z.string().max(256)).max(1_000).optional(),
  volumeMounts: z.array(mountSchema).optional(),
});
type CreateBody = z.infer<typeof createSchema>;

/** CubeSandbox mounts the folders of the host that this key of `metadata` lists. */
const HOST_MOUNT_KEY = "host-mount";

/** @throws AppError invalid_request */
function toVolumeMounts(mounts: CreateBody["volumeMounts"] = []) {
  const volumeMounts = mounts.map(({ name, path, readOnly }) => ({
    name: toVolumeName(name),
    path,
    ...(readOnly === true ? { read_only: true } : {}),
  }));
  const parsed = z.object({ volumeMounts: volumeMountsSchema }).safeParse({ volumeMounts });
  if (!parsed.success) throw invalidFields(parsed.error);
  return parsed.data.volumeMounts;
}

/** @throws AppError invalid_request */
function readLifecycle({ lifecycle, autoPause = false, autoResume = false }: CreateBody) {
  if (lifecycle === undefined) {
    return {
      autoPause,
      resumes: typeof autoResume === "boolean" ? autoResume : autoResume.enabled,
    };
  }
  rejectUnknownFields(lifecycle, Object.keys(lifecycleSchema.shape), "lifecycle/");
  return { autoPause: lifecycle.onTimeout === "pause", resumes: lifecycle.autoResume === true };
}

/** @throws AppError invalid_request naming an unsupported field */
export function toRunRequest(body: CreateBody, templateId: string): RunSandboxRequest {
  if (body.metadata?.[HOST_MOUNT_KEY] !== undefined) {
    const why = "is not supported here: sandboxes get no folders of the host; use volumeMounts";
    throw notOffered(`metadata/${HOST_MOUNT_KEY}`, why);
  }
  const { timeout, ...common } = body;
  const { autoPause, resumes } = readLifecycle(body);
  const volumeMounts = toVolumeMounts(body.volumeMounts);
  const { allowOut, denyOut } = body.network ?? {};
  // Unlike in E2B's dialect, a lone allow list denies the rest.
  const { allow_internet_access = body.allow_internet_access } = closeAllowList<NetworkConfig>({
    allow_out: allowOut ?? undefined,
    deny_out: denyOut ?? undefined,
  });
  const request = e2b.toRunRequest(
    { ...common, allow_internet_access, autoPause, autoResume: { enabled: resumes }, volumeMounts },
    templateId,
  );
  return withoutUndefined({
    ...withoutFields(request, "timeout_s", "auto_resume_timeout_s"),
    // 0 means "as soon as possible".
    idle_timeout_s: typeof timeout === "number" ? Math.max(1, timeout) : undefined,
  });
}

/**
 * Returns the ids of the nodes that the scope names by id or address; undefined for all nodes.
 * Entries without a node are ignored, because a client's list may be older than the cluster.
 * @throws AppError invalid_request if the scope has no node at all
 */
export function findScopeNodes(
  { distributionScope: scope = [] }: CreateBody,
  nodes: readonly Pick<NodeFact, "node_id" | "node_ip">[],
): string[] | undefined {
  if (scope.length === 0) return undefined;
  const found = nodes.filter((node) => inScope(node, scope)).map(({ node_id }) => node_id);
  if (found.length > 0) return found;
  throw notOffered("distributionScope", "has no id or address of a node of this cluster");
}
