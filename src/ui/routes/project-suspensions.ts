/** The forms that suspend and resume a project. */
import type { Hono } from "hono";
import { suspendProjectSchema } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { projectPath } from "../pages/projects.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import type { Ui, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { createSubmissions } from "./submissions.ts";

/** The project's page shows the nodes that take longer. */
const WAIT = { timeout_s: 5 };

export function registerSuspensions(app: Hono<UiEnv>, ui: Ui): void {
  const { services } = ui;
  const submissions = createSubmissions<string>();
  registerForm(app, ui, {
    path: "/projects/:name/suspend",
    section: "projects",
    schema: suspendProjectSchema,
    describe(c) {
      const { name } = services.projects.get(c.req.param("name") ?? "");
      return {
        title: `Suspend project ${name}`,
        lead: "Its sandboxes are paused, its ports closed and its tokens refused. Nothing is deleted.",
        back: { href: projectPath(name), text: name },
        verb: "Suspend project",
        command: `project suspend ${name}`,
        inputs: [
          { name: "reason", label: "Reason", hint: "Only operators see it", flag: "--reason" },
        ],
      };
    },
    async submit(request, context, c) {
      const name = c.req.param("name") ?? "";
      await services.projects.suspend(name, { ...request, ...WAIT }, context);
      return withNotice(projectPath(name), "project-suspended");
    },
  });
  app.get("/projects/:name/resume", (c) => {
    const { name } = services.projects.get(c.req.param("name"));
    return showConfirmation(ui, c, "projects", {
      title: `Resume project ${name}?`,
      effects: [
        "Its tokens and ports work again.",
        "The sandboxes and builds that the suspension has paused continue.",
      ],
      action: projectPath(name, "/resume"),
      verb: "Resume project",
      kind: "primary",
      command: commandLines.of("project", "resume", name),
      back: projectPath(name),
    });
  });
  app.post("/projects/:name/resume", (c) =>
    act(c, submissions, async (_form, context) => {
      await services.projects.resume(c.req.param("name"), WAIT, context);
      return withNotice(projectPath(c.req.param("name")), "project-resumed");
    }),
  );
}
