/** Compares the private networks with the model, and lets their members reach each other. */
import { type NetworkRecord } from "../../src/domain/index.ts";
import type { Api } from "./client.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import { type Model, type Sandbox, fallsAsleep, isRunning } from "./model.ts";

export const NETWORK = "lan";

export const listMembers = (model: Model, project: string): Sandbox[] =>
  Object.values(model.sandboxes).filter(
    (one) => one.project === project && one.address !== undefined,
  );

/** The key of a sandbox is its alias. */
export const awaitPing = (api: Api, fromId: string, { key, address }: Sandbox) =>
  awaitAgreement("ping", async () => {
    const output = await runScript(api, fromId, `busybox ping -c1 -W3 ${toAlias(key)} 2>&1; true`);
    return output.includes(`bytes from ${address}:`) ? [] : [`${fromId} to ${key}: ${output}`];
  });

export const toAlias = (key: string): string => `at-${key.replaceAll(/\W/g, "-")}`;

/** Members that were lost with a disk or restored from a backup stay listed for some minutes. */
export async function checkNetworks(api: Api, model: Model): Promise<void> {
  const ids = Object.values(model.sandboxes).map(({ id }) => id);
  const expected = model.networks
    .flatMap((project) => [
      `${project}/${NETWORK}`,
      ...listMembers(model, project).map(
        ({ id, address, node }) => `${project} ${id} ${address} ${node}`,
      ),
    ])
    .sort()
    .join();
  await awaitAgreement("networks", async () => {
    const found = (await api.list<NetworkRecord>("/v1/networks"))
      .flatMap(({ project = "", name, members }) => [
        `${project}/${name}`,
        ...members
          .filter(({ sandbox_id }) => ids.includes(sandbox_id))
          .map(
            ({ sandbox_id, address, node_id }) => `${project} ${sandbox_id} ${address} ${node_id}`,
          ),
      ])
      .sort()
      .join();
    return found === expected ? [] : [`${found}, expected ${expected}`];
  });
  for (const project of model.networks) {
    const [first, ...others] = listMembers(model, project).filter(
      (one) => isRunning(one) && !fallsAsleep(one),
    );
    for (const other of others) await awaitPing(api, first!.id, other);
  }
}
