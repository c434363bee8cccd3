/** Routes that read, convert and name images. */
import { z } from "zod";
import {
  imageInfoSchema,
  imageTemplateRequestSchema,
  imageTemplateSchema,
  registryLoginSchema,
  removedImageSchema,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { type Route, flag, route } from "../kit/route.ts";
import { waitSeconds } from "../middleware/prefer-wait.ts";
import { ImageInspection, InspectImage, listSchema, named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const headers = {
  Prefer:
    "wait=N waits at most N seconds (default 120) for a registry that limits requests. " +
    "The error then has the reason rate_limited, retry_at and retry_after_ms",
};

function lookupContext(c: AppContext) {
  const seconds = waitSeconds(c.req.header("prefer"));
  return { ...callContext(c), maxWaitMs: seconds === undefined ? undefined : seconds * 1_000 };
}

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
    headers,
    query: z.strictObject({
      as_parent: flag
        .optional()
        .describe(
          "resolves the name as a Dockerfile's FROM does: the cluster's own image or template " +
            "comes before a registry",
        ),
    }),
    body: InspectImage,
    responses: { 200: { description: "the configuration", schema: ImageInspection } },
  },
  async ({ services }, c, { body, query }) =>
    json(
      await services.templates.inspectImage(
        { ...body, ...query },
        lookupContext(c),
        c.req.raw.signal,
      ),
    ),
);

const checkLogin = route(
  {
    method: "post",
    path: "/v1/images/check-login",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Check that a registry accepts a login, without storing the login",
    tag: "templates",
    body: named("RegistryLogin", registryLoginSchema),
    responses: { 204: { description: "the registry accepts the login" } },
  },
  async ({ services }, c, { body }) => {
    await services.templates.checkLogin(body, callContext(c), c.req.raw.signal);
    return new Response(null, { status: 204 });
  },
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
      "Find the template that runs an image's commands. With the role `write`, a missing " +
      "template is created; it expires when unused, if a registry can deliver it again",
    tag: "templates",
    headers,
    body: named("ImageTemplateRequest", imageTemplateRequestSchema),
    responses: {
      200: {
        description: "the template, and its job if it is not ready yet",
        schema: named("ImageTemplate", imageTemplateSchema),
      },
    },
  },
  async ({ services }, c, { body }) =>
    json(await services.templates.ensureForImage(body, lookupContext(c), c.req.raw.signal)),
);

const Image = named("Image", imageInfoSchema);
const local = { target: "local", ownership: "none", tag: "templates" } as const;
/** References have slashes, which proxies may decode in a path. */
const name = z
  .string()
  .min(1)
  .max(1_024)
  .describe("a reference such as debian:13, or a template's id");

const list = route(
  {
    method: "get",
    path: "/v1/images",
    role: "use",
    ...local,
    summary: "The caller's converted and built images, newest first, or only the image of one name",
    query: z.strictObject({
      name: name
        .optional()
        .describe("a reference or a template's id; also finds the operator's shared images"),
    }),
    responses: { 200: { description: "the images", schema: listSchema(Image) } },
  },
  async ({ services: { templates } }, c, { query }) =>
    json({
      items:
        query.name === undefined
          ? templates.listImages(callContext(c))
          : [await templates.getImage(query.name, callContext(c))],
    }),
);

const giveName = route(
  {
    method: "put",
    path: "/v1/images",
    role: "write",
    ...local,
    summary: "Give an image a further name, taking the name from any image that has it",
    body: named(
      "NameImageRequest",
      z.strictObject({ name: name.describe("REPOSITORY[:TAG]"), image: name }),
    ),
    responses: { 200: { description: "the image", schema: Image } },
  },
  async ({ services }, c, { body }) => {
    c.set("object", body.name);
    return json(await services.templates.nameImage(body.name, body.image, callContext(c)));
  },
);

const remove = route(
  {
    method: "delete",
    path: "/v1/images",
    role: "write",
    ...local,
    summary: "Remove a name of an image. Removing the last name deletes the image's template",
    query: z.strictObject({
      name,
      force: flag
        .optional()
        .describe(
          "for an id, removes all its names; also removes the names of an image that has sandboxes",
        ),
      all_names: flag
        .optional()
        .describe("for an id, removes all its names, unless the image has sandboxes"),
    }),
    responses: {
      200: { description: "what was removed", schema: named("RemovedImage", removedImageSchema) },
    },
  },
  async ({ services }, c, { query }) => {
    c.set("object", query.name);
    return json(await services.templates.removeImage(query.name, query, callContext(c)));
  },
);

export const imageRoutes: readonly Route[] = [
  inspect,
  checkLogin,
  template,
  list,
  giveName,
  remove,
];
