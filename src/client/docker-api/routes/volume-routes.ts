/** Routes of `docker volume`. */
import { z } from "zod";
import { type VolumeInfo, labelFilter, withoutOwnerLabels } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { readBindData, toBindVolumeFields } from "../containers/bind-volumes.ts";
import { unsupported } from "../options/container-config.ts";
import { describeAnonymousVolume } from "../options/container-mounts.ts";
import { OWNER } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors, replaceError } from "../protocol/errors.ts";
import { compileFilters, isTrue, readNamePatterns } from "../protocol/filters.ts";
import { toDockerId } from "../protocol/ids.ts";

const pairs = z.record(z.string(), z.string());
const createSchema = z.object({
  Name: z.string().optional(),
  Driver: z.string().optional(),
  DriverOpts: pairs.default({}),
  Labels: pairs.optional(),
});

const missing = (name: string) =>
  replaceError("volume_not_found", 404, `get ${name}: no such volume`);

const getVolume = (client: Client, name: string) =>
  client.call("GET /v1/volumes/{name}", { params: { name } });

export const findVolume = (client: Client, name: string) =>
  getVolume(client, name).catch(ignoreErrors("volume_not_found"));

export function describeVolume(volume: VolumeInfo) {
  const labels = withoutOwnerLabels(volume.labels);
  return {
    Name: volume.name,
    Driver: "local",
    Mountpoint: "",
    CreatedAt: volume.created_at,
    Labels: Object.keys(labels).length > 0 ? labels : null,
    Options: readBindData(volume)?.options ?? null,
    Scope: "local",
  };
}

async function inspect(client: Client, name: string) {
  const volume = await getVolume(client, name).catch(missing(name));
  // Compose would take a volume without its labels for another project's.
  if (volume.unreachable === true)
    throw new DockerError(503, `get ${name}: its node ${volume.node_id} does not respond`);
  return describeVolume(volume);
}

function withUsers(volume: VolumeInfo) {
  const { needed_by, use_unknown_on, unreachable } = volume;
  const users = (needed_by ?? []).map(({ sandbox_id }) => toDockerId(sandbox_id));
  const isKnown = needed_by !== undefined && use_unknown_on === undefined && !unreachable;
  return { ...volume, users, isUnused: isKnown && users.length === 0 };
}

/** Like sandboxes, other volumes stay hidden. They can be used by their name. */
export async function listVolumes(engine: Engine) {
  const { items } = await engine.client.call("GET /v1/volumes", { query: { owner: OWNER.client } });
  return items.filter(({ project }) => project === engine.project).map(withUsers);
}

/** @throws AppError volume_in_use, volume_not_found; peer_unreachable if the use is unknown */
export async function removeVolume(
  engine: Engine,
  name: string,
  query = { if_unused: true },
): Promise<void> {
  await engine.client.call("DELETE /v1/volumes/{name}", { params: { name }, query });
  engine.events.publishVolume("destroy", name);
}

async function remove(engine: Engine, name: string): Promise<void> {
  const { users, unreachable } = withUsers(await getVolume(engine.client, name));
  // Clients test for docker's text.
  if (users.length > 0)
    throw new DockerError(409, `remove ${name}: volume is in use - [${users.join(", ")}]`);
  // Unlike pruning, a request that names the volume also deletes it on a node that is down.
  await removeVolume(engine, name, { if_unused: unreachable !== true });
}

export const volumeRoutes: EngineRoutes = {
  async "GET /volumes"(engine, call) {
    const patterns = readNamePatterns(call);
    const fits = compileFilters<VolumeInfo & { isUnused: boolean }>(call, {
      name: ({ name }, value) => patterns.test(value, name),
      label: ({ labels }, value) => labelFilter(value)(labels),
      driver: (_volume, value) => value === "local",
      dangling: ({ isUnused }, value) => isUnused === isTrue(value),
    });
    return {
      Volumes: (await listVolumes(engine)).filter(fits).map(describeVolume),
      Warnings: null,
    };
  },
  "GET /volumes/*": ({ client }, _call, name) => inspect(client, name),
  async "POST /volumes/create"({ client, signatures, events }, call) {
    const { Name, Driver, DriverOpts, Labels } = await call.json(createSchema);
    if (Driver && Driver !== "local") throw unsupported(`the volume driver ${Driver}`);
    const { name, labels } = Name
      ? { name: Name, labels: Labels }
      : describeAnonymousVolume(Labels);
    const hasOptions = Object.keys(DriverOpts).length > 0;
    const fields = hasOptions ? toBindVolumeFields(signatures, name, DriverOpts) : { owner: OWNER };
    await client
      .call("POST /v1/volumes", { body: { name, labels, ...fields } })
      .then(() => events.publishVolume("create", name), ignoreErrors("volume_already_exists"));
    call.send(201, await inspect(client, name));
  },
  async "DELETE /volumes/*"(engine, call, name) {
    await remove(engine, name).catch(
      call.flag("force") ? ignoreErrors("volume_not_found") : missing(name),
    );
  },
};
