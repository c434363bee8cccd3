/** Routes of `docker volume`. */
import { randomBytes } from "node:crypto";
import { z } from "zod";
import {
  type SandboxInfo,
  type VolumeInfo,
  type VolumeList,
  labelFilter,
} from "../../../domain/index.ts";
import type { Client } from "../kit/client.ts";
import { allPages } from "../kit/template-args.ts";
import { unsupported } from "./container-config.ts";
import type { EngineRoutes } from "./engine.ts";
import { DockerError, ignoreErrors, replaceError } from "./errors.ts";
import { compileFilters, isTrue } from "./filters.ts";
import { toDockerId } from "./ids.ts";

const pairs = z.record(z.string(), z.string());
const createSchema = z.object({
  Name: z.string().optional(),
  Driver: z.string().optional(),
  DriverOpts: pairs.default({}),
  Labels: pairs.optional(),
});

const toPath = (name: string): string => `/v1/volumes/${encodeURIComponent(name)}`;
const missing = (name: string) =>
  replaceError("volume_not_found", 404, `get ${name}: no such volume`);

const describe = ({ name, created_at, labels }: VolumeInfo) => ({
  Name: name,
  Driver: "local",
  Mountpoint: "",
  CreatedAt: created_at,
  Labels: labels ?? null,
  Options: null,
  Scope: "local",
});

const inspect = async (client: Client, name: string) =>
  describe((await client.json(toPath(name)).catch(missing(name))) as VolumeInfo);

export const volumeRoutes: EngineRoutes = {
  async "GET /volumes"({ client, project }, call) {
    const fits = compileFilters<VolumeInfo>(call, {
      name: ({ name }, value) => new RegExp(value).test(name),
      label: ({ labels }, value) => labelFilter(value)(labels),
      driver: (_volume, value) => value === "local",
      dangling: ({ used_by, unreachable }, value) =>
        (used_by.length === 0 && !unreachable) === isTrue(value),
    });
    const { items } = (await client.json("/v1/volumes")) as VolumeList;
    return {
      Volumes: items.filter((one) => one.project === project && fits(one)).map(describe),
      Warnings: null,
    };
  },
  "GET /volumes/*": ({ client }, _call, name) => inspect(client, name),
  async "POST /volumes/create"({ client }, call) {
    const { Name, Driver, DriverOpts, Labels: labels } = createSchema.parse(await call.json());
    if (Driver && Driver !== "local") throw unsupported(`the volume driver ${Driver}`);
    if (Object.keys(DriverOpts).length > 0) throw unsupported("the option DriverOpts");
    const name = Name || randomBytes(32).toString("hex");
    await client
      .json("/v1/volumes", { method: "POST", body: { name, labels } })
      .catch(ignoreErrors("volume_already_exists"));
    call.send(201, await inspect(client, name));
  },
  async "DELETE /volumes/*"({ client, project }, call, name) {
    // A node lets the volume of a stopped sandbox be deleted, and docker does not. The list of
    // containers would not do: it leaves out those that the caller cannot read now.
    const users = (
      await allPages<SandboxInfo>(client, "/v1/sandboxes", { cluster: "true" })
    ).filter(
      (sandbox) => sandbox.project === project && sandbox.volumes?.some((one) => one.name === name),
    );
    if (users.length > 0)
      throw new DockerError(
        409,
        `remove ${name}: volume is in use - [${users.map(({ sandbox_id }) => toDockerId(sandbox_id)).join(", ")}]`,
      );
    await client
      .json(toPath(name), { method: "DELETE" })
      .catch(call.flag("force") ? ignoreErrors("volume_not_found") : missing(name));
  },
};
