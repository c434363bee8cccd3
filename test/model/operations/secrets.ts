/** Operations on secrets and HTTP rules. */
import { randomUUID } from "node:crypto";
import { formatHttpRule } from "../../../src/domain/index.ts";
import { OWNERS, isRunning } from "../model.ts";
import { isSdkRoute, onSandbox, type Operation } from "../operation.ts";
import { DENIAL, SECRET } from "../secrets.ts";

const params = [SECRET];

const createSecret: Operation = {
  name: "create the secret of",
  weight: 10,
  routes: ["POST /v1/secrets", "POST /e2b/secrets"],
  plan({ dice, route }) {
    const [caller, value] = [dice.pick(OWNERS), randomUUID()];
    return {
      caller,
      detail: caller,
      changes: [`secret of ${caller}`],
      send: (api, { secretServer }) =>
        api.send(route, {
          body: { name: SECRET, value, hosts: isSdkRoute(route) ? undefined : [secretServer.host] },
        }),
      refusals: ({ secrets }) => [caller in secrets && "secret_already_exists"],
      apply: ({ secrets }) => (secrets[caller] = { value }),
    };
  },
};

/** The subject is the secret's owner. */
const changeSecret = (name: string, weight: number, routes: string[]): Operation => ({
  name,
  weight,
  routes,
  plan({ model, dice, route, node, subject }) {
    const owner = subject ?? dice.pick(Object.keys(model.secrets));
    if (owner === undefined || !(owner in model.secrets)) return undefined;
    const value = route.startsWith("DELETE") ? undefined : randomUUID();
    return {
      subject: owner,
      async run({ cluster, model: { secrets } }) {
        await cluster.api(node, owner).send(route, { params, body: value && { value } });
        if (value === undefined) Reflect.deleteProperty(secrets, owner);
        else secrets[owner] = { ...secrets[owner], value };
      },
    };
  },
});

export const deleteSecret = changeSecret("delete the secret of", 2, [
  "DELETE /v1/secrets/{name}",
  "DELETE /e2b/secrets/{name}",
]);

const toggleSecretDenial: Operation = {
  name: "set or clear the rules of the secret of",
  weight: 4,
  routes: ["PUT /v1/secrets/{name}"],
  plan({ model, dice, route, node, subject }) {
    const owner = subject ?? dice.pick(Object.keys(model.secrets));
    if (owner === undefined || !(owner in model.secrets)) return undefined;
    return {
      subject: owner,
      async run({ cluster, model: { secrets } }) {
        const { value, hasDenial } = secrets[owner]!;
        await cluster
          .api(node, owner)
          .send(route, { params, body: { rules: hasDenial ? [] : [DENIAL] } });
        secrets[owner] = { value, hasDenial: !hasDenial };
      },
    };
  },
};

const addRule = onSandbox({
  name: "name the secret in a rule of",
  weight: 20,
  routes: ["PUT /v1/sandboxes/{id}/egress"],
  isRepeatable: true,
  isExclusive: true,
  accepts: (sandbox, { model }) => isRunning(sandbox) && sandbox.project in model.secrets,
  plan: ({ id }, { route }) => ({
    send: (api, { secretServer: { host } }) =>
      api.send(route, {
        params: [id],
        body: {
          rules: [{ action: "allow", host, headers: { authorization: `\${secrets.${SECRET}}` } }],
          replace: true,
        },
      }),
    apply: (sandbox) => (sandbox.usesSecret = "allowed"),
  }),
});

const toggleDenial = onSandbox({
  name: "add or remove a denial of",
  weight: 10,
  routes: ["POST /v1/sandboxes/{id}/egress/changes"],
  isExclusive: true,
  accepts: (sandbox) => isRunning(sandbox) && sandbox.usesSecret !== undefined,
  plan: ({ usesSecret }) => ({
    body:
      usesSecret === "denied"
        ? { remove_rules: [formatHttpRule(DENIAL)] }
        : { add_rules: [DENIAL] },
    apply: (sandbox) => (sandbox.usesSecret = usesSecret === "denied" ? "allowed" : "denied"),
  }),
});

export const SECRET_OPERATIONS: readonly Operation[] = [
  createSecret,
  changeSecret("update the secret of", 4, ["PUT /v1/secrets/{name}", "POST /e2b/secrets/{name}"]),
  deleteSecret,
  toggleSecretDenial,
  addRule,
  toggleDenial,
];
