/** Routes for volumes. A volume's name is also its id. */
import { createVolumeSchema, type VolumeInfo } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { type AppContext, E2B_BASE, type TokenCipher } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { createVolumeToken } from "../kit/volume-tokens.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody } from "./body.ts";
import { sandboxDomain } from "./host.ts";
import type { E2bRoute } from "./route.ts";

const volumeView = ({ name }: VolumeInfo) => ({ volumeID: name, name });

/**
 * Version 2.34 of Python's SDK ignores `domain`: for a client that uses an address, only an empty
 * token keeps a volume's files from E2B's own service.
 */
const mayIgnoreDomain = (c: AppContext): boolean =>
  new URL(c.req.url).pathname.startsWith(`${E2B_BASE}/`) && c.req.header("lang") !== "js";

/**
 * Without the domain, clients that use an address would send a volume's files to E2B's own service.
 */
const withToken = async (c: AppContext, cipher: TokenCipher | undefined, volume: VolumeInfo) => ({
  ...volumeView(volume),
  token: mayIgnoreDomain(c) ? "" : await createVolumeToken(c, cipher, volume.name),
  domain: sandboxDomain(c),
});

const create: E2bRoute = {
  method: "post",
  path: "/volumes",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services, tokenCipher }, c) {
    const body = await readE2bBody(c, createVolumeSchema.pick({ name: true }));
    c.set("subject", body.name);
    return json(
      await withToken(
        c,
        tokenCipher,
        await services.volumes.create({ name: body.name }, callContext(c)),
      ),
      201,
    );
  },
};

const list: E2bRoute = {
  method: "get",
  path: "/volumes",
  role: "read",
  target: "local",
  ownership: "none",
  handle: async ({ services }) => json((await services.volumes.list()).items.map(volumeView)),
};

const info: E2bRoute = {
  method: "get",
  path: "/volumes/{name}",
  role: "read",
  target: "local",
  ownership: "none",
  handle: async ({ services, tokenCipher }, c) =>
    json(await withToken(c, tokenCipher, await services.volumes.get(param(c, "name")))),
};

const remove: E2bRoute = {
  method: "delete",
  path: "/volumes/{name}",
  role: "write",
  target: "volume",
  deletesTarget: true,
  ownership: "none",
  async handle({ services }, c) {
    await services.volumes.delete(param(c, "name"), callContext(c));
    return new Response(null, { status: 204 });
  },
};

export const volumeRoutes: readonly E2bRoute[] = [create, list, info, remove];
