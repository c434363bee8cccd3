/** Routes that suspend and resume a project. */
import {
  resumeProjectSchema,
  suspendProjectSchema,
  suspensionReportSchema,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const Report = named("SuspensionReport", suspensionReportSchema);
const common = { role: "admin", target: "local", ownership: "none", tag: "projects" } as const;
const responses = {
  200: {
    description: "the change is stored; nodes that have not confirmed follow later",
    schema: Report,
  },
};

const suspend = route(
  {
    ...common,
    method: "post",
    path: "/v1/projects/{name}/suspend",
    summary:
      "Pause a project's sandboxes, close its ports and refuse its tokens. Nothing is deleted",
    body: named("SuspendProjectRequest", suspendProjectSchema),
    mayOmitBody: true,
    responses,
  },
  async ({ services }, c, { body }) =>
    json(await services.projects.suspend(param(c, "name"), body, callContext(c))),
);

const resume = route(
  {
    ...common,
    method: "post",
    path: "/v1/projects/{name}/resume",
    summary: "End a project's suspension, and resume the sandboxes that the suspension paused",
    body: named("ResumeProjectRequest", resumeProjectSchema),
    mayOmitBody: true,
    responses,
  },
  async ({ services }, c, { body }) =>
    json(await services.projects.resume(param(c, "name"), body, callContext(c))),
);

const read = route(
  {
    ...common,
    method: "get",
    path: "/v1/projects/{name}/suspension",
    role: "read",
    summary: "Each node's progress with a project's last suspension or resume",
    responses: { 200: { description: "the project, and each node's state", schema: Report } },
  },
  async ({ services }, c) => json(await services.projects.readSuspension(param(c, "name"))),
);

export const projectSuspensionRoutes: readonly Route[] = [suspend, resume, read];
