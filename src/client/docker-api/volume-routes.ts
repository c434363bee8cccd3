/** Routes of `docker volume`. */
import { randomBytes } from "node:crypto";
import { z } from "zod";
import { type VolumeInfo, type VolumeList, labelFilter } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { unsupported } from "./container-config.ts";
import { CONTAINER_LABEL } from "./containers.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { DockerError, ignoreErrors, replaceError } from "./errors.ts";
import { compileFilters, isTrue } from "./filters.ts";
import { toDockerId } from "./ids.ts";
import { usesVolume } from "./shared-volumes.ts";

const pairs = z.record(z.string(), z.string());
const createSchema = z.object({
  Name: z.string().optional(),
  Driver: z.string().optional(),
  DriverOpts: pairs.default({}),
  Labels: pairs.optional(),
});

export const ANONYMOUS_LABEL = "com.docker.volume.anonymous";

const toPath = (name: string): string => `/v1/volumes/${encodeURIComponent(name)}`;
const missing = (name: string) =>
  replaceError("volume_not_found", 404, `get ${name}: no such volume`);

const describe = ({
  name,
  created_at,
  labels: { [CONTAINER_LABEL]: _mark, ...labels } = {},
}: VolumeInfo) => ({
  Name: name,
  Driver: "local",
  Mountpoint: "",
  CreatedAt: created_at,
  Labels: Object.keys(labels).length > 0 ? labels : null,
  Options: null,
  Scope: "local",
});

const inspect = async (client: Client, name: string) =>
  describe((await client.json(toPath(name)).catch(missing(name))) as VolumeInfo);

/** Like sandboxes, other volumes stay hidden. They can be used by their name. */
export async function listVolumes({ client, containers, project }: Engine) {
  const { items } = (await client.json("/v1/volumes")) as VolumeList;
  const sandboxes = await containers.listAllSandboxes();
  return items
    .filter((one) => one.project === project && CONTAINER_LABEL in (one.labels ?? {}))
    .map((one) => ({
      ...one,
      isUnused: !one.unreachable && !sandboxes.some(usesVolume(one.name)),
    }));
}

/** A node lets the volume of a stopped sandbox be deleted, and docker does not. */
export async function removeVolume({ client, containers }: Engine, name: string): Promise<void> {
  const users = (await containers.listAllSandboxes())
    .filter(usesVolume(name))
    .map(({ sandbox_id }) => toDockerId(sandbox_id));
  if (users.length > 0)
    throw new DockerError(409, `remove ${name}: volume is in use - [${users.join(", ")}]`);
  await containers.volumes.withDisks([{ name }], () =>
    client.json(toPath(name), { method: "DELETE" }),
  );
}

export const volumeRoutes: EngineRoutes = {
  async "GET /volumes"(engine, call) {
    const fits = compileFilters<VolumeInfo & { isUnused: boolean }>(call, {
      name: ({ name }, value) => new RegExp(value).test(name),
      label: ({ labels }, value) => labelFilter(value)(labels),
      driver: (_volume, value) => value === "local",
      dangling: ({ isUnused }, value) => isUnused === isTrue(value),
    });
    return { Volumes: (await listVolumes(engine)).filter(fits).map(describe), Warnings: null };
  },
  "GET /volumes/*": ({ client }, _call, name) => inspect(client, name),
  async "POST /volumes/create"({ client }, call) {
    const { Name, Driver, DriverOpts, Labels } = createSchema.parse(await call.json());
    if (Driver && Driver !== "local") throw unsupported(`the volume driver ${Driver}`);
    if (Object.keys(DriverOpts).length > 0) throw unsupported("the option DriverOpts");
    const name = Name || randomBytes(32).toString("hex");
    const labels = { ...Labels, [CONTAINER_LABEL]: "", ...(!Name && { [ANONYMOUS_LABEL]: "" }) };
    await client
      .json("/v1/volumes", { method: "POST", body: { name, labels } })
      .catch(ignoreErrors("volume_already_exists"));
    call.send(201, await inspect(client, name));
  },
  async "DELETE /volumes/*"(engine, call, name) {
    await removeVolume(engine, name).catch(
      call.flag("force") ? ignoreErrors("volume_not_found") : missing(name),
    );
  },
};
