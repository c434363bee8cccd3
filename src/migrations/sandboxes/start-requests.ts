/** What earlier releases mean for the request of a new sandbox, on the node that starts it. */
import { z } from "zod";
import { AppError, type RunSandboxRequest, isContainer } from "../../domain/index.ts";
import {
  type VolumeLookup,
  assertNoEnclosedFolder,
  withoutEnclosedVolumes,
} from "./enclosed-volumes.ts";
import { withServedField } from "./served-label.ts";

/** What docker-api stores with each container. */
const containerDataSchema = z.object({
  config: z.object({ HostConfig: z.object({}) }),
  entrypointLength: z.number(),
});

/** Later versions send `owner`. A user may set docker's label too, but has no such data. */
function isFromOldDockerApi(request: RunSandboxRequest): boolean {
  const { owner, client_data } = request;
  if (owner !== undefined || client_data === undefined || !isContainer(request)) return false;
  try {
    return containerDataSchema.safeParse(JSON.parse(client_data)).success;
  } catch {
    return false;
  }
}

/** Only the record of the outer volume says whether it has files at the inner path. */
const hasNestedVolume = ({ mounts = [] }: RunSandboxRequest): boolean =>
  mounts.some((inner) => mounts.some((outer) => inner.path.startsWith(`${outer.path}/`)));

/**
 * Refuses the containers of 0.3.0's docker-api, which names shared volumes and the lack of the
 * bridge only in its own data. A container in an internal network would reach the outside.
 * @throws AppError invalid_request
 */
export async function upgradeStartRequest(
  volumes: VolumeLookup,
  given: RunSandboxRequest,
  project: string | undefined,
): Promise<RunSandboxRequest> {
  if (isFromOldDockerApi(given)) {
    const text = "the docker-api of 0.3.0 cannot create containers on this daemon";
    throw new AppError(
      "invalid_request",
      `${text}: upgrade the client, and start docker-api again`,
    );
  }
  let request = withServedField(given);
  if (isContainer(request) && hasNestedVolume(request))
    request = await withoutEnclosedVolumes(volumes, request, project);
  assertNoEnclosedFolder(request);
  return request;
}
