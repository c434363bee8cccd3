/** Pages and forms about projects. */
import type { Hono } from "hono";
import { changeProjectSchema, createProjectSchema } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { projectInputs, projectValues } from "../models/project-form.ts";
import { PROJECTS, projectPage, projectPath, projectsPage } from "../pages/projects.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { createSubmissions } from "./submissions.ts";
import { takeListPage } from "../models/paging.ts";
import { registerSuspensions } from "./project-suspensions.ts";
import { type SortColumns, byText } from "../models/sorting.ts";
import type { Project } from "../../domain/index.ts";

/** Each row takes a request to every node. */
const ROWS = 25;
/** Sorting by use would take those requests for all projects. */
const COLUMNS: SortColumns<Project> = { Project: byText(({ name }) => name) };
const POLICY = "Network rules and rate ceilings of each guest";
const PERMISSIONS = "Access to the hosts and their network";

export function registerProjects(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();
  app.get("/projects", async (c) => {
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
      path: pagePath(c),
      jsonUrl: "/v1/projects",
      command: commandLines.of("project", "list"),
      body: projectsPage({ ...list, items }),
    });
  });
  app.get("/projects/:name", async (c) => {
    const project = services.projects.get(c.req.param("name"));
    const { name } = project;
    const showsNodes =
      (project.suspended ?? project.past_suspensions) !== undefined &&
      c.get("access").caller?.project === undefined;
    const [quota, report, suspension] = await Promise.all([
      services.usage.quota(name),
      services.usage.report({ project: name, period: "day" }),
      showsNodes ? services.projects.readSuspension(name) : undefined,
    ]);
    return ui.show(c, {
      title: `Project ${name}`,
      tone: "idle",
      section: "projects",
      path: projectPath(name),
      jsonUrl: `/v1/projects/${name}`,
      command: commandLines.of("project", "quota", name),
      extras: ["graphScript"],
      body: projectPage(project, quota, report, clock.now(), suspension),
    });
  });
  app.get("/projects/:name/delete", (c) => {
    const { name } = services.projects.get(c.req.param("name"));
    return showConfirmation(ui, c, "projects", {
      title: `Delete project ${name}?`,
      effects: [
        "This is refused while the project owns anything.",
        "Its name can't be used again.",
      ],
      action: projectPath(name, "/delete"),
      verb: "Delete project",
      kind: "danger",
      command: commandLines.of("project", "delete", name),
      back: projectPath(name),
    });
  });
  app.post("/projects/:name/delete", (c) =>
    act(c, submissions, async (_form, context) => {
      await services.projects.delete(c.req.param("name"), context);
      return withNotice(PROJECTS.href, "project-deleted");
    }),
  );
  registerForms(app, ui);
  registerSuspensions(app, ui);
}

function registerForms(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  const [forNew, forChange] = [projectInputs(false), projectInputs(true)];
  registerForm(app, ui, {
    path: "/new-project",
    section: "projects",
    schema: createProjectSchema,
    describe: () => ({
      title: "New project",
      lead: "A blank limit means none.",
      back: PROJECTS,
      verb: "Create project",
      command: "project create",
      inputs: [
        {
          name: "name",
          label: "Name",
          hint: "Lower-case letters, digits and dashes",
          required: true,
          flag: "",
        },
        ...forNew.limits,
      ],
      folded: { [POLICY]: forNew.policy, [PERMISSIONS]: forNew.permissions },
    }),
    async submit(request, context) {
      const { name } = await services.projects.create(request, context);
      return withNotice(projectPath(name), "project-created");
    },
  });
  registerForm(app, ui, {
    path: "/projects/:name/edit",
    section: "projects",
    schema: changeProjectSchema,
    describe(c) {
      const project = services.projects.get(c.req.param("name") ?? "");
      return {
        title: `Edit project ${project.name}`,
        lead: "A blank limit means none. A lower lifetime or time paused at once deletes the sandboxes that are beyond it.",
        back: { href: projectPath(project.name), text: project.name },
        verb: "Save project",
        command: `project update ${project.name} --open-network`,
        inputs: forChange.limits,
        folded: { [POLICY]: forChange.policy, [PERMISSIONS]: forChange.permissions },
        initial: projectValues(project),
      };
    },
    async submit(request, context, c) {
      // The form has shown all rules.
      const network = request.network && { ...request.network, replace: true };
      const settings = network ? { ...request, network } : request;
      const { name } = await services.projects.change(c.req.param("name") ?? "", settings, context);
      return withNotice(projectPath(name), "project-saved");
    },
  });
}
