/** Compares the secrets with the model, and the values that a server gets from sandboxes. */
import type { HttpRule, RequestCheck, SecretInfo, SecretUsers } from "../../src/domain/index.ts";
import { requestFromGuest } from "../support/secret-server.ts";
import type { Cluster } from "./cluster.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import { NODES, fallsAsleep, isRunning, type Model } from "./model.ts";

export const SECRET = "key";
const PATH = "/v1/data";
/** Of a sandbox or a secret. It covers the request of the check. */
export const DENIAL: HttpRule = { action: "deny", path: "/*/data" };

export async function checkSecrets(cluster: Cluster, { secrets, sandboxes }: Model): Promise<void> {
  const api = cluster.api(NODES[0]);
  const { host, port, seen } = cluster.secretServer;
  await awaitAgreement("secrets", async () => {
    const owners = (await api.list<SecretInfo>("/v1/secrets")).map(({ project = "" }) => project);
    const [found, expected] = [owners, Object.keys(secrets)].map((all) =>
      JSON.stringify(all.sort()),
    );
    return found === expected ? [] : [`${found}, expected ${expected}`];
  });
  for (const { id, key, project, usesSecret } of Object.values(sandboxes).filter(
    (one) => one.usesSecret && isRunning(one) && !fallsAsleep(one),
  )) {
    const secret = secrets[project];
    const refusal = [
      usesSecret === "denied" && "the rule #1 denies",
      secret === undefined && "is deleted",
      secret?.hasDenial === true && `the rule #1 of the secret ${SECRET} denies`,
    ].find((text) => text !== false);
    await awaitAgreement("value of the secret", async () => {
      const output = await runScript(api, id, requestFromGuest(port, "Accept: text/plain", PATH));
      const sent = seen.splice(0).at(-1)?.headers.authorization;
      return sent === (refusal ? undefined : secret?.value) &&
        output.includes(refusal ?? "got ****")
        ? []
        : [`${key} has sent ${sent}: ${output}`];
    });
    await awaitAgreement("check of a request", async () => {
      const { reason = "allowed" } = await api.send<RequestCheck>(
        "GET /v1/sandboxes/{id}/egress/check",
        {
          params: [id],
          query: { method: "GET", url: `https://${host}${PATH}` },
        },
      );
      return reason.includes(refusal ?? "allowed") ? [] : [`${key}: ${reason}`];
    });
    if (secret === undefined) continue;
    await awaitAgreement("users of the secret", async () => {
      const { items } = await cluster
        .api(NODES[0], project)
        .get<SecretUsers>(`/v1/secrets/${SECRET}/sandboxes`);
      return items.some(({ sandbox_id }) => sandbox_id === id) ? [] : [`${key} is not listed`];
    });
  }
}
