/** Routes that read images. */
import { json } from "../kit/response.ts";
import { route, type Route } from "../kit/route.ts";
import { ImageInspection, InspectImage } from "./schemas.ts";
import { callContext } from "./templates.ts";

const inspect = route(
  {
    method: "post",
    path: "/v1/images/inspect",
    // The node contacts a registry, with its saved logins, as it does for a build.
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Read the configuration of an image, without its layers",
    tag: "templates",
    body: InspectImage,
    responses: { 200: { description: "the configuration", schema: ImageInspection } },
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.inspectImage(body, callContext(c), c.req.raw.signal)),
);

export const imageRoutes: readonly Route[] = [inspect];
