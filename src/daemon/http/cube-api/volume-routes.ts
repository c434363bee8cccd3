/** CubeAPI's routes for single volumes. */
import { z } from "zod";
import type { VolumeInfo } from "../../../domain/index.ts";
import { readE2bBody } from "../e2b/body.ts";
import type { E2bRoute } from "../e2b/route.ts";
import { json } from "../kit/response.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { CUBE_VOLUME_NAME, toVolumeName } from "./volume-names.ts";

/** The token is for the storage plugins of CubeSandbox. @param given the client's name for it */
const volumeView = ({ name }: VolumeInfo, given: string) => ({
  volumeID: name,
  name: given,
  token: "",
});

const createSchema = z.object({
  name: z
    .string()
    .refine(
      (name) => name === "" || CUBE_VOLUME_NAME.test(name),
      "must be at most 128 letters, digits, dashes and underscores",
    )
    .optional(),
});

const create: E2bRoute = {
  method: "post",
  path: "/volumes",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services, random }, c) {
    const name = (await readE2bBody(c, createSchema)).name || random.uuid();
    c.set("subject", toVolumeName(name));
    const volume = await services.volumes.create({ name: toVolumeName(name) }, callContext(c));
    return json(volumeView(volume, name), 201);
  },
};

const info: E2bRoute = {
  method: "get",
  path: "/volumes/{name}",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const name = param(c, "name");
    return json(volumeView(await services.volumes.get(toVolumeName(name)), name));
  },
};

const remove: E2bRoute = {
  method: "delete",
  path: "/volumes/{name}",
  role: "write",
  target: "volume",
  deletesTarget: true,
  ownership: "none",
  async handle({ services }, c) {
    const name = toVolumeName(param(c, "name"));
    c.set("subject", name);
    // Only a path with the cluster's name is forwarded to the volume's node.
    if (name !== param(c, "name")) return c.redirect(name, 307);
    await services.volumes.delete(name, callContext(c));
    return new Response(null, { status: 204 });
  },
};

export const volumeRoutes: readonly E2bRoute[] = [create, info, remove];
