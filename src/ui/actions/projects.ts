/** The actions on projects. */
import { type Project, type SuspensionReport, assertOwnsNothing } from "../../domain/index.ts";
import { PROJECT_INPUTS, projectValues, toProjectChange } from "../models/project-form.ts";
import { type Action, type SubjectKind, findRefusal, noSubject } from "./action.ts";

export const projectPath = (name: string): string => `/ui/projects/${encodeURIComponent(name)}`;

const PROJECT: SubjectKind<Project> = {
  section: "projects",
  find: ({ services }, name) => services.projects.get(name),
  key: ({ name }) => name,
  name: ({ name }) => name,
  page: ({ name }) => projectPath(name),
};

/** The project's page shows the nodes that take longer. */
const WAIT = { timeout_s: 5 };

const describeReport = ({ confirmed }: SuspensionReport, state: string): string =>
  `The project was ${state}.${confirmed ? "" : " Not all nodes have confirmed that in time."}`;

const create: Action<undefined, Project> = {
  on: noSubject("projects"),
  path: "/new-project",
  route: "POST /v1/projects",
  label: "New project",
  tone: "primary",
  isLong: true,
  describe: () => ({
    title: "New project",
    effects: ["A blank limit means none."],
    verb: "Create project",
    ...PROJECT_INPUTS,
    inputs: [
      {
        name: "name",
        label: "Name",
        hint: "Lower-case letters, digits and dashes",
        required: true,
      },
      ...PROJECT_INPUTS.inputs,
    ],
  }),
  done: ({ name }) => ({
    notice: "The project was created. Make a token for its users.",
    path: projectPath(name),
  }),
};

const edit: Action<Project> = {
  on: PROJECT,
  path: "/projects/:id/edit",
  route: "PUT /v1/projects/{name}",
  label: "Edit",
  isLong: true,
  describe: (project) => ({
    title: `Edit project ${project.name}`,
    effects: [
      "A blank limit means none.",
      "A lower lifetime or time paused at once deletes the sandboxes that are beyond it.",
    ],
    verb: "Save project",
    ...PROJECT_INPUTS,
    initial: projectValues(project),
  }),
  toRequest: (fields, project) => ({ body: toProjectChange(project, fields) }),
  done: () => "The project was saved.",
};

const suspend: Action<Project, SuspensionReport> = {
  on: PROJECT,
  path: "/projects/:id/suspend",
  route: "POST /v1/projects/{name}/suspend",
  label: "Suspend",
  findObstacle: ({ name, suspended }) => suspended && `project ${name} is suspended already`,
  describe: ({ name }) => ({
    title: `Suspend project ${name}?`,
    effects: [
      "Its sandboxes are paused, its ports closed and its tokens refused. Nothing is deleted.",
    ],
    verb: "Suspend project",
    inputs: [{ name: "reason", label: "Reason", hint: "Only operators see it" }],
  }),
  toRequest: (fields) => ({ body: { ...fields, ...WAIT } }),
  done: (report) => describeReport(report, "suspended"),
};

const resume: Action<Project, SuspensionReport> = {
  on: PROJECT,
  path: "/projects/:id/resume",
  route: "POST /v1/projects/{name}/resume",
  label: "Resume",
  findObstacle: ({ name, suspended }) =>
    suspended ? undefined : `project ${name} is not suspended`,
  describe: ({ name }) => ({
    title: `Resume project ${name}?`,
    effects: [
      "Its tokens and ports work again.",
      "The sandboxes and builds that the suspension has paused continue.",
    ],
    verb: "Resume project",
  }),
  toRequest: () => ({ body: WAIT }),
  done: (report) => describeReport(report, "resumed"),
};

const remove: Action<Project & { readonly owned: readonly string[] }> = {
  on: {
    ...PROJECT,
    find: async ({ services: { projects } }, name) => ({
      ...projects.get(name),
      owned: await projects.listOwned(name),
    }),
  },
  path: "/projects/:id/delete",
  route: "DELETE /v1/projects/{name}",
  label: "Delete",
  tone: "danger",
  findObstacle: ({ name, owned }) => findRefusal(() => assertOwnsNothing(name, owned)),
  describe: ({ name }) => ({
    title: `Delete project ${name}?`,
    effects: ["Its name can't be used again."],
    verb: "Delete project",
  }),
  done: () => ({ notice: "The project was deleted.", path: "/ui/projects" }),
};

export const PROJECT_ACTIONS = { create, edit, suspend, resume, remove };
