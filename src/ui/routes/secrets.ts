/** Pages and forms about secrets. */
import type { Hono } from "hono";
import {
  createSecretSchema,
  formatHttpRule,
  qualifiedName,
  updateSecretSchema,
} from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import {
  SECRET_COLUMNS,
  USER_COLUMNS,
  secretPage,
  secretPath,
  secretsPage,
} from "../pages/secrets.ts";
import { act, showConfirmation, withNotice } from "./actions.ts";
import { pagePath, redirectToJson } from "./addresses.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { registerForm } from "./forms.ts";
import { createSubmissions } from "./submissions.ts";
import { takeListPage } from "../models/paging.ts";

const LIST = "/ui/secrets";
const back = { href: LIST, text: "Secrets" };
const INPUTS: readonly Input[] = [
  {
    name: "value",
    label: "Value",
    hint: "It is never shown again",
    kind: "password",
    required: true,
  },
  {
    name: "hosts",
    label: "Allowed hosts",
    hint: "Such as api.example.com or *.example.com, one per line",
    kind: "lines",
    required: true,
    flag: "--host",
  },
];

const RULES: Input = {
  name: "rules",
  label: "HTTP rules",
  hint: "Such as deny POST api.example.com/v1/*, one per line. The first match decides",
  kind: "lines",
  format: FORMATS.secretRules,
  blank: [],
  flag: "--http",
};

export function registerSecrets(app: Hono<UiEnv>, ui: Ui): void {
  const { services, clock } = ui;
  const submissions = createSubmissions<string>();
  const read = (c: UiContext) => services.secrets.get(c.req.param("name") ?? "");
  app.get(
    "/secrets",
    (c) =>
      redirectToJson(c, "/v1/secrets") ??
      ui.show(c, {
        title: "Secrets",
        tone: "idle",
        section: "secrets",
        path: pagePath(c),
        jsonUrl: "/v1/secrets",
        command: commandLines.of("secret", "list"),
        body: secretsPage(
          takeListPage(
            services.secrets.list(),
            pagePath(c),
            (secret) => [qualifiedName(secret.project, secret.name), ...secret.hosts],
            { columns: SECRET_COLUMNS },
          ),
          clock.now(),
        ),
      }),
  );
  registerForm(app, ui, {
    path: "/new-secret",
    section: "secrets",
    schema: createSecretSchema,
    describe: () => ({
      title: "New secret",
      lead: "Only its hosts get the value.",
      back,
      verb: "Create secret",
      command: "secret create",
      inputs: [
        { name: "name", label: "Name", hint: "Such as GITHUB_TOKEN", required: true, flag: "" },
        ...INPUTS,
        RULES,
      ],
    }),
    async submit(request, context, c) {
      c.set("subject", request.name);
      await services.secrets.create(request, context);
      return withNotice(LIST, "secret-create");
    },
  });
  registerForm(app, ui, {
    path: "/secrets/:name/update",
    section: "secrets",
    schema: updateSecretSchema,
    async describe(c) {
      const { project, name, hosts } = await read(c);
      return {
        title: `New value of ${name}`,
        lead: "It replaces the old value, which is lost. Running sandboxes use it within seconds.",
        back,
        verb: "Set value",
        command: `secret update ${qualifiedName(project, name)}`,
        inputs: INPUTS,
        initial: { hosts: hosts.join("\n") },
      };
    },
    async submit(request, _context, c) {
      await services.secrets.update(c.req.param("name") ?? "", request);
      return withNotice(LIST, "secret-update");
    },
  });
  registerForm(app, ui, {
    path: "/secrets/:name/rules",
    section: "secrets",
    schema: updateSecretSchema,
    async describe(c) {
      const { project, name, rules = [] } = await read(c);
      return {
        title: `Rules of ${name}`,
        lead: "They decide about each request that would get the value, in every sandbox and build. They replace all present rules: an empty field allows every request.",
        back,
        verb: "Set rules",
        command: `secret update ${qualifiedName(project, name)} --clear-http`,
        inputs: [RULES],
        initial: { rules: rules.map(formatHttpRule).join("\n") },
      };
    },
    async submit(request, _context, c) {
      const whole = { ...request, replace_rules: true };
      const secret = await services.secrets.update(c.req.param("name") ?? "", whole);
      return withNotice(secretPath(secret), "secret-rules");
    },
  });
  app.get("/secrets/:name", async (c) => {
    const secret = await read(c);
    const name = qualifiedName(secret.project, secret.name);
    const jsonUrl = `/v1/secrets/${encodeURIComponent(name)}`;
    const json = redirectToJson(c, jsonUrl);
    if (json !== undefined) return json;
    const { items, unanswered } = await services.secrets.listUsers(name);
    const users = takeListPage(
      items,
      pagePath(c),
      (user) => [user.name, user.sandbox_id, user.node_id],
      { columns: USER_COLUMNS },
    );
    return ui.show(c, {
      title: `Secret ${name}`,
      tone: "idle",
      section: "secrets",
      path: users.path,
      jsonUrl,
      command: commandLines.of("secret", "info", name),
      body: secretPage(secret, users, unanswered, clock.now()),
    });
  });
  app.get("/secrets/:name/delete", async (c) => {
    const secret = await read(c);
    const name = qualifiedName(secret.project, secret.name);
    return showConfirmation(ui, c, "secrets", {
      title: `Delete secret ${name}?`,
      effects: [
        "Its value and its HTTP rules are lost. This cannot be undone.",
        "Sandboxes that use it then send their placeholders unchanged.",
        "Requests whose rule puts it into a header are denied.",
      ],
      action: secretPath(secret, "delete"),
      verb: "Delete",
      kind: "danger",
      command: commandLines.of("secret", "delete", name),
      back: LIST,
    });
  });
  app.post("/secrets/:name/delete", (c) =>
    act(c, submissions, async () => {
      await services.secrets.delete(c.req.param("name"));
      return withNotice(LIST, "secret-delete");
    }),
  );
}
