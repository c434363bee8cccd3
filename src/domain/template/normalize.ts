/**
 * Converts a client's request to the form that is stored and compared. Pure: equal requests always
 * give equal results, and generated ids never become part of them.
 */
import { parseSizeBytes, storedSize } from "../records/artifact.ts";
import { labelProblems } from "../base/labels.ts";
import { CPU_DETAIL, MEMORY_DETAIL, environmentProblems } from "../base/request-rules.ts";
import { DEFAULT_COPIES, type CreateFromImageRequest } from "../records/request-schema.ts";
import { closeAllowList } from "../guest/egress/network-change.ts";
import { networkProblems } from "../guest/egress/network-rules.ts";
import { parseCpuMillis, parseMemoryMib } from "./resource-text.ts";
import { securityProblems } from "./ignored-settings.ts";
import type { FieldProblem } from "../base/errors.ts";
import { assertNoProblems } from "../base/field-problems.ts";

/**
 * Gives the stored form of a from-image request: with defaults, ports sorted and unique, and
 * without the password, the ignored template id and the request envelope. The job has the platform.
 * @throws AppError invalid_request naming every invalid field
 */
export function normalizeFromImage(request: CreateFromImageRequest): CreateFromImageRequest {
  const network = closeAllowList(request.cube_network_config);
  const problems = networkProblems(network);
  const writable = parseSizeBytes(request.writable_layer_size);
  if (writable === undefined) {
    problems.push({
      pointer: "/writable_layer_size",
      detail: `${JSON.stringify(request.writable_layer_size)} is not a size such as 1Gi or 512m`,
    });
  }
  request.container_overrides?.volume_mounts?.forEach((mount, index) => {
    if (mount.mount_path.replace(/(?<!\/)\/+$/, "") === "") {
      problems.push({
        pointer: `/container_overrides/volume_mounts/${index}/mount_path`,
        detail: "must not be /: the writable layer is mounted there",
      });
    }
  });
  const resources = request.container_overrides?.resources;
  if (resources?.cpu !== undefined && parseCpuMillis(resources.cpu) === undefined) {
    problems.push({
      pointer: "/container_overrides/resources/cpu",
      detail: CPU_DETAIL,
    });
  }
  if (resources?.mem !== undefined && parseMemoryMib(resources.mem) === undefined) {
    problems.push({
      pointer: "/container_overrides/resources/mem",
      detail: MEMORY_DETAIL,
    });
  }
  problems.push(
    ...environmentProblems(request.container_overrides?.envs, "/container_overrides/envs"),
    ...securityProblems(request.container_overrides?.security_context, "/container_overrides"),
    ...labelProblems(request.labels),
    ...instanceTypeProblems(request),
  );
  const { on_demand, copies, ...others } = request;
  assertNoProblems([...problems, ...copiesProblems(request)]);
  const { registry_password, request_id, template_id, wait, enable_ivshmem, platform, ...rest } =
    others;
  return {
    ...rest,
    ...storedSizes(rest),
    ...(network && { cube_network_config: network }),
    instance_type: INSTANCE_TYPE,
    network_type: request.network_type?.trim() || "tap",
    exposed_ports: [...new Set(request.exposed_ports ?? [])].sort((a, b) => a - b),
    ...(enable_ivshmem === true ? { enable_ivshmem } : {}),
    ...(on_demand === true ? { on_demand, copies: copies ?? DEFAULT_COPIES } : {}),
  };
}

export const copiesProblems = ({
  on_demand,
  copies,
}: Pick<CreateFromImageRequest, "on_demand" | "copies">) =>
  copies === undefined || on_demand === true
    ? []
    : [{ pointer: "/copies", detail: "needs on_demand" }];

function storedSizes({
  writable_layer_size,
  container_overrides: overrides,
}: CreateFromImageRequest): Partial<CreateFromImageRequest> {
  const { resources } = overrides ?? {};
  return {
    writable_layer_size: storedSize(writable_layer_size),
    ...(resources?.mem === undefined
      ? {}
      : {
          container_overrides: {
            ...overrides,
            resources: { ...resources, mem: storedSize(resources.mem) },
          },
        }),
  };
}

/** CubeSandbox chooses nodes by their type. All our nodes have this one. */
const INSTANCE_TYPE = "cubebox";

export const instanceTypeProblems = ({
  instance_type = "",
}: {
  readonly instance_type?: string | undefined;
}): FieldProblem[] =>
  ["", INSTANCE_TYPE].includes(instance_type.trim())
    ? []
    : [{ pointer: "/instance_type", detail: `must be ${INSTANCE_TYPE}, the type of all nodes` }];
