/** Routes for projects, which keep the customers of a cluster apart. */
import { json } from "../kit/response.ts";
import { param, route, type Route } from "../kit/route.ts";
import { ChangeProject, CreateProject, Project, Projects } from "./schemas.ts";
import { callContext } from "./templates.ts";

const common = { target: "local", ownership: "none", tag: "projects" } as const;

const list = route(
  {
    ...common,
    method: "get",
    path: "/v1/projects",
    role: "read",
    summary: "Projects by name. A project's token gets only its own project",
    responses: { 200: { description: "the projects", schema: Projects } },
  },
  ({ services }) => json({ items: services.projects.list() }),
);

const info = route(
  {
    ...common,
    method: "get",
    path: "/v1/projects/{name}",
    role: "read",
    summary: "One project with its settings",
    responses: { 200: { description: "the project", schema: Project } },
  },
  ({ services }, c) => json(services.projects.get(param(c, "name"))),
);

const create = route(
  {
    ...common,
    method: "post",
    path: "/v1/projects",
    role: "admin",
    summary: "Create a project",
    body: CreateProject,
    responses: { 201: { description: "the project", schema: Project } },
  },
  async ({ services }, c, { body }) => {
    const project = await services.projects.create(body, callContext(c));
    return json(project, 201, { location: `/v1/projects/${project.name}` });
  },
);

const change = route(
  {
    ...common,
    method: "put",
    path: "/v1/projects/{name}",
    role: "admin",
    summary:
      "Change the settings of a project. Settings that the request leaves out keep their values",
    body: ChangeProject,
    responses: { 200: { description: "the project", schema: Project } },
  },
  async ({ services }, c, { body }) =>
    json(await services.projects.change(param(c, "name"), body, callContext(c))),
);

const remove = route(
  {
    ...common,
    method: "delete",
    path: "/v1/projects/{name}",
    role: "admin",
    summary: "Delete a project that owns nothing. Its name can't be used again",
    responses: { 204: { description: "the project is deleted" } },
  },
  async ({ services }, c) => {
    await services.projects.delete(param(c, "name"), callContext(c));
    return new Response(null, { status: 204 });
  },
);

export const projectRoutes: readonly Route[] = [list, info, create, change, remove];
