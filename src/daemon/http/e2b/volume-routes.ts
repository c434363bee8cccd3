/** Routes for volumes. A volume's name is also its id. */
import { createVolumeSchema, type VolumeInfo } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { E2B_BASE, type AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody } from "./body.ts";
import { sandboxDomain } from "./host.ts";
import type { E2bRoute } from "./route.ts";

const volumeView = ({ name }: VolumeInfo) => ({ volumeID: name, name });

/**
 * The token grants nothing, but Python's SDK sends no request with an empty token, and so would
 * never see the 501. Its version 2.34 ignores `domain`: for a client that uses an address, only the
 * empty token keeps a volume's files from E2B's own service.
 */
const contentToken = (c: AppContext): string =>
  new URL(c.req.url).pathname.startsWith(`${E2B_BASE}/`) ? "" : "unused";

/**
 * Both fields are for the routes of a volume's content, which are not served. Without the domain,
 * clients that use an address would send a volume's files to E2B's own service.
 */
const withToken = (c: AppContext, volume: VolumeInfo) => ({
  ...volumeView(volume),
  token: contentToken(c),
  domain: sandboxDomain(c),
});

const create: E2bRoute = {
  method: "post",
  path: "/volumes",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const body = await readE2bBody(c, createVolumeSchema.pick({ name: true }));
    return json(
      withToken(c, await services.volumes.create({ name: body.name }, callContext(c))),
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
  handle: async ({ services }, c) =>
    json(withToken(c, await services.volumes.get(param(c, "name")))),
};

const remove: E2bRoute = {
  method: "delete",
  path: "/volumes/{name}",
  role: "write",
  target: "volume",
  ownership: "none",
  async handle({ services }, c) {
    await services.volumes.delete(param(c, "name"), callContext(c));
    return new Response(null, { status: 204 });
  },
};

/** Not 404, which clients take for a file that does not exist. */
const content = (method: E2bRoute["method"]): E2bRoute => ({
  method,
  path: "/volumecontent/{name}/{kind}",
  role: "open",
  ignoresToken: true,
  target: "local",
  ownership: "none",
  handle() {
    const message =
      "a volume's files are not served here: mount it in a sandbox, and use sandbox.files";
    return json({ code: 501, message }, 501);
  },
});

export const volumeRoutes: readonly E2bRoute[] = [
  ...[create, list, info, remove],
  ...(["get", "post", "put", "patch", "delete"] as const).map(content),
];
