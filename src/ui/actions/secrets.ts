/** The actions on secrets. */
import { type SecretInfo, formatHttpRule, qualifiedName } from "../../domain/index.ts";
import { FORMATS, type Input } from "../models/inputs.ts";
import { type Action, type SubjectKind, noSubject } from "./action.ts";

const secretKey = ({ project, name }: Pick<SecretInfo, "project" | "name">): string =>
  qualifiedName(project, name);

export const secretPath = (secret: Pick<SecretInfo, "project" | "name">): string =>
  `/ui/secrets/${encodeURIComponent(secretKey(secret))}`;

const SECRET: SubjectKind<SecretInfo> = {
  section: "secrets",
  find: ({ services }, key) => services.secrets.get(key),
  key: secretKey,
  name: secretKey,
  page: secretPath,
};

const INPUTS: readonly Input[] = [
  {
    name: "value",
    label: "Value",
    hint: "It is never shown again",
    // A password field would silently drop the line breaks of a pasted text.
    kind: "lines",
    isSecret: true,
    required: true,
  },
  {
    name: "hosts",
    label: "Allowed hosts",
    hint: "Such as api.example.com or *.example.com, one per line",
    kind: "lines",
    required: true,
  },
];

const RULES: Input = {
  name: "rules",
  label: "HTTP rules",
  hint: "Such as deny POST api.example.com/v1/*, one per line. The first match decides",
  kind: "lines",
  format: FORMATS.secretRules,
};

const create: Action<undefined> = {
  on: noSubject("secrets"),
  path: "/new-secret",
  route: "POST /v1/secrets",
  label: "New secret",
  tone: "primary",
  isLong: true,
  describe: () => ({
    title: "New secret",
    effects: ["Only its hosts get the value."],
    verb: "Create secret",
    inputs: [
      { name: "name", label: "Name", hint: "Such as GITHUB_TOKEN", required: true },
      ...INPUTS,
      RULES,
    ],
  }),
  done: () => "The secret was created.",
};

const update: Action<SecretInfo> = {
  on: SECRET,
  path: "/secrets/:id/update",
  route: "PUT /v1/secrets/{name}",
  label: "New value",
  describe: ({ name, hosts }) => ({
    title: `New value of ${name}`,
    effects: ["It replaces the old value, which is lost. Running sandboxes use it within seconds."],
    verb: "Set value",
    inputs: INPUTS,
    initial: { hosts: hosts.join("\n") },
  }),
  done: () => "The value was replaced.",
};

const rules: Action<SecretInfo> = {
  on: SECRET,
  path: "/secrets/:id/rules",
  route: "PUT /v1/secrets/{name}",
  label: "Change rules",
  describe: (secret) => ({
    title: `Rules of ${secret.name}`,
    effects: [
      "They decide about each request that would get the value, in every sandbox and build.",
      "They replace all present rules: an empty field allows every request.",
    ],
    verb: "Set rules",
    inputs: [{ ...RULES, blank: [] }],
    initial: { rules: secret.rules?.map(formatHttpRule).join("\n") },
  }),
  toRequest: (fields) => ({ body: { ...fields, replace_rules: true } }),
  done: () => "The rules were saved.",
};

const remove: Action<SecretInfo> = {
  on: SECRET,
  path: "/secrets/:id/delete",
  route: "DELETE /v1/secrets/{name}",
  label: "Delete",
  tone: "danger",
  describe: (secret) => ({
    title: `Delete secret ${secretKey(secret)}?`,
    effects: [
      "Its value and its HTTP rules are lost. This cannot be undone.",
      "Sandboxes that use it then send their placeholders unchanged.",
      "Requests whose rule puts it into a header are denied.",
    ],
  }),
  done: () => ({ notice: "The secret was deleted.", path: "/ui/secrets" }),
};

export const SECRET_ACTIONS = { create, update, rules, remove };
