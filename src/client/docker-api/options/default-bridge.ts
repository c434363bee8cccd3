/** Tells docker's default bridge from the networks that users create. */
import type { SandboxConfig } from "../../../domain/index.ts";
import type { ContainerConfig } from "./container-config.ts";

/** Carries the packets between linked containers of the default bridge. */
export const LINKS_NETWORK = "docker-links";

/** Clients inside a container look for published ports at the bridge's gateway. */
export const BRIDGE_GATEWAY = "127.0.0.1";

export const isOnBridge = ({ HostConfig }: ContainerConfig): boolean =>
  /^(|default|bridge)$/.test(HostConfig.NetworkMode ?? "");

export const listUserNetworks = ({ networks = [] }: SandboxConfig) =>
  networks.filter(({ name }) => name !== LINKS_NETWORK);
