/** Tells docker's default bridge from the networks that users create. */
import type { SandboxConfig } from "../../../domain/index.ts";
import type { ContainerConfig } from "./container-config.ts";

/** Carries the packets between linked containers of the default bridge. */
export const LINKS_NETWORK = "docker-links";

export const isOnBridge = ({ HostConfig }: ContainerConfig): boolean =>
  /^(|default|bridge)$/.test(HostConfig.NetworkMode ?? "");

export const listUserNetworks = ({ networks = [] }: SandboxConfig) =>
  networks.filter(({ name }) => name !== LINKS_NETWORK);
