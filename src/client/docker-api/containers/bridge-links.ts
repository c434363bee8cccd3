/**
 * Links on the default bridge. Each guest has a bridge of its own, so linked containers join an
 * internal network of their project, which docker's clients do not see.
 */
import type { JoinNetworkRequest } from "../../../domain/index.ts";
import { isRestrictive } from "../../sandboxes/policy.ts";
import type { ContainerConfig } from "../options/container-config.ts";
import { assertMayJoin } from "./container-policy.ts";
import type { Engine } from "../engine.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";
import { LINKS_NETWORK, isOnBridge } from "../options/default-bridge.ts";

type Links = NonNullable<JoinNetworkRequest["links"]>;

/** As with docker, the names are in /etc/hosts, and the linked container keeps its name servers. */
const MEMBERSHIP = { name_server: false };

async function findTarget({ containers }: Engine, name: string) {
  const target = await containers.find(name);
  // After a 404, clients would pull the image.
  if (target === undefined) throw new DockerError(400, `could not get container for ${name}`);
  containers.assertAllowed(target);
  if (isOnBridge(target.config)) return target;
  throw new DockerError(
    400,
    `cannot link to ${name}, which is not on the default bridge: name its network with --network`,
  );
}

/**
 * Connects the linked containers, and returns the join of the new container.
 * @throws DockerError
 */
export async function prepareBridgeLinks(engine: Engine, config: ContainerConfig, links: Links) {
  const { client } = engine;
  if (!isOnBridge(config) || config.NetworkDisabled === true)
    throw new DockerError(400, "links need the default bridge, or a network that you have created");
  const targets = await Promise.all(
    links.map(async ({ name, alias }) => ({ ...(await findTarget(engine, name)), alias })),
  );
  const isMember = ({ stored }: (typeof targets)[number]) =>
    stored.networks?.some(({ name }) => name === LINKS_NETWORK) === true;
  // Without an owner, `network prune` does not take the links of stopped containers.
  if (!targets.some(isMember))
    await client
      .call("POST /v1/networks", { body: { name: LINKS_NETWORK, internal: true } })
      .catch(ignoreErrors("network_already_exists"));
  if (isRestrictive(engine.policy)) {
    const params = { name: LINKS_NETWORK };
    await assertMayJoin(engine, await client.call("GET /v1/networks/{name}", { params }));
  }
  // A second join would drop the member's own links.
  for (const { params } of targets.filter((target) => !isMember(target)))
    await client.call("PUT /v1/sandboxes/{id}/networks/{network}", {
      params: { ...params, network: LINKS_NETWORK },
      body: MEMBERSHIP,
    });
  return {
    ...MEMBERSHIP,
    name: LINKS_NETWORK,
    // The id outlasts a rename.
    links: targets.map(({ sandbox, alias }) => ({ name: sandbox.sandbox_id, alias })),
  };
}
