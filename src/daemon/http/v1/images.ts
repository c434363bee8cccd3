/** Routes that read images. */
import { imageTemplateRequestSchema, imageTemplateSchema } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { route, type Route } from "../kit/route.ts";
import { ImageInspection, InspectImage, named } from "./schemas.ts";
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

const template = route(
  {
    method: "post",
    path: "/v1/images/template",
    // The service refuses to contact the image's source for this role.
    role: "use",
    target: "local",
    ownership: "none",
    summary:
      "Find the template in which commands of an image run, or create it with the role write. It expires when unused",
    tag: "templates",
    body: named("ImageTemplateRequest", imageTemplateRequestSchema),
    responses: {
      200: {
        description: "the template, and its job if it is not ready yet",
        schema: named("ImageTemplate", imageTemplateSchema),
      },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.ensureForImage(body, callContext(c), c.req.raw.signal)),
);

export const imageRoutes: readonly Route[] = [inspect, template];
