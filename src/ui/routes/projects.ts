/** Pages about projects. */
import type { Hono } from "hono";
import type { Project } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { takeListPage } from "../models/paging.ts";
import { type SortColumns, byText } from "../models/sorting.ts";
import { projectPage, projectsPage } from "../pages/projects.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

/** Each row takes a request to every node. */
const ROWS = 25;
/** Sorting by use would take those requests for all projects. */
const COLUMNS: SortColumns<Project> = { Project: byText(({ name }) => name) };

export function registerProjects(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/projects", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const list = takeListPage(services.projects.list(), pagePath(c), ({ name }) => [name], {
      columns: COLUMNS,
      rows: ROWS,
    });
    const items = await Promise.all(
      list.items.map(async ({ name, suspended }) => ({
        ...(await services.usage.quota(name)),
        suspended,
      })),
    );
    return ui.show(c, {
      title: "Projects",
      tone: "idle",
      section: "projects",
      jsonUrl: "/v1/projects",
      command: commandLines.of("project", "list"),
      body: projectsPage({ ...list, items }, visitor),
    });
  });
  app.get("/projects/:name", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const project = services.projects.get(c.req.param("name"));
    const { name } = project;
    const isOperator = visitor.caller.project === undefined;
    const showsNodes = isOperator && (project.suspended ?? project.past_suspensions) !== undefined;
    const [quota, report, suspension, owned] = await Promise.all([
      services.usage.quota(name),
      services.usage.report({ project: name, period: "day" }),
      showsNodes ? services.projects.readSuspension(name) : undefined,
      isOperator ? services.projects.listOwned(name) : [],
    ]);
    return ui.show(c, {
      title: `Project ${name}`,
      tone: "idle",
      section: "projects",
      jsonUrl: `/v1/projects/${name}`,
      command: commandLines.of("project", "quota", name),
      extras: ["graphScript"],
      body: projectPage({ ...project, owned }, quota, report, visitor, suspension),
    });
  });
}
