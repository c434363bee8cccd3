/** Compares the secrets with the model, and the values that a server gets from sandboxes. */
import type { SecretInfo } from "../../src/domain/index.ts";
import { requestFromGuest } from "../support/secret-server.ts";
import type { Cluster } from "./cluster.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import { NODES, fallsAsleep, isRunning, type Model } from "./model.ts";

export const SECRET = "key";

export async function checkSecrets(cluster: Cluster, { secrets, sandboxes }: Model): Promise<void> {
  const api = cluster.api(NODES[0]);
  const { port, seen } = cluster.secretServer;
  await awaitAgreement("secrets", async () => {
    const owners = (await api.list<SecretInfo>("/v1/secrets")).map(({ project = "" }) => project);
    const [found, expected] = [owners, Object.keys(secrets)].map((all) =>
      JSON.stringify(all.sort()),
    );
    return found === expected ? [] : [`${found}, expected ${expected}`];
  });
  for (const { id, key, project } of Object.values(sandboxes).filter(
    (one) => one.usesSecret && isRunning(one) && !fallsAsleep(one),
  )) {
    await awaitAgreement("value of the secret", async () => {
      const output = await runScript(api, id, requestFromGuest(port, "Accept: text/plain"));
      const sent = seen.splice(0).at(-1)?.headers.authorization;
      return sent === secrets[project] &&
        output.includes(sent === undefined ? "is deleted" : "got ****")
        ? []
        : [`${key} has sent ${sent}: ${output}`];
    });
  }
}
