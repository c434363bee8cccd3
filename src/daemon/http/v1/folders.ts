/** Routes that carry the FUSE messages of a sandbox. The daemon opens no file for them. */
import { z } from "zod";
import { AppError, listInnerPaths } from "../../../domain/index.ts";
import { type Route, flag, param, route } from "../kit/route.ts";
import { relayFolder } from "./folder-relay.ts";
import { BYTES, guestRoute, requireGuests } from "./guest-routes.ts";
import { relayConnection } from "./tunnel.ts";

const common = {
  method: "post",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  ...guestRoute,
  tag: "sandboxes",
  upload: { type: BYTES, interactive: true },
} as const;
const isBelow = (inner: string, outer: string): boolean => inner.startsWith(`${outer}/`);

const folder = route(
  {
    ...common,
    path: "/v1/sandboxes/{id}/folder",
    summary:
      "Serve one of the sandbox's `guest.folders`: the request's body has the FUSE responses",
    query: z.strictObject({ path: z.string().max(1_024) }),
    responses: {
      200: { description: "FUSE requests, until a pause, a move or a stop", contentType: BYTES },
    },
  },
  async (deps, c, { query: { path } }) => {
    c.set("object", path);
    const guests = requireGuests(deps);
    const sandbox = deps.services.sandboxes.get(param(c));
    const { sandbox_id, status } = sandbox;
    // A client connects again and again, which must not resume the sandbox.
    if (status !== "RUNNING")
      throw new AppError("wrong_status", `sandbox ${sandbox_id} is ${status}`);
    const { guest: options } = guests.readConfig(sandbox_id);
    const folders = options?.folders ?? [];
    const wanted = folders.find((folder) => folder.path === path);
    if (wanted === undefined)
      throw new AppError(
        "not_found",
        `sandbox ${sandbox_id} was not started with a client's folder at ${path}`,
      );
    const { links } = await guests.access(sandbox_id, { resumes: false });
    await links.awaitFolders(folders.filter((folder) => isBelow(path, folder.path)));
    const inner = listInnerPaths(sandbox, options, path);
    const mount = { ...wanted, checks_permissions: options?.container !== undefined };
    const response = relayFolder(c, links, mount, inner);
    // The next command reports a failure, and a later connection of any folder tries again.
    links.completeMounts(folders, { awaitsReady: false }).catch(() => undefined);
    return response;
  },
);

const volume = route(
  {
    ...common,
    path: "/v1/sandboxes/{id}/volume-server",
    summary:
      "Serve one of a sandbox's volumes by FUSE, so that another sandbox can mount the " +
      "volume through its `folder` route",
    query: z.strictObject({ volume: z.string().max(256), read_only: flag.optional() }),
    responses: { 200: { description: "FUSE responses", contentType: BYTES } },
  },
  async (deps, c, { query }) => {
    c.set("object", query.volume);
    const guest = await requireGuests(deps).access(param(c), { resumes: false });
    const mount = deps.services.sandboxes
      .get(param(c))
      .volumes?.find(({ name }) => name === query.volume);
    if (mount === undefined)
      throw new AppError("volume_not_found", `the sandbox has no volume ${query.volume}`);
    return relayConnection(c, await guest.exportVolume(mount.path, query.read_only === true));
  },
);

export const folderRoutes: readonly Route[] = [folder, volume];
