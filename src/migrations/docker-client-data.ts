/**
 * What docker-api has stored with a container. The text is opaque to the daemon, so docker-api
 * converts it whenever it reads it.
 */
import { z } from "zod";

/** 0.4.0 and 0.5.0 have moved the bindings out of `config` if one has a range of host ports. */
const separatedSchema = z.looseObject({
  config: z.looseObject({ HostConfig: z.looseObject({}) }),
  portBindings: z.looseObject({}),
});

export function upgradeClientData(stored: unknown): unknown {
  const separated = separatedSchema.safeParse(stored);
  if (!separated.success) return stored;
  const { portBindings, config, ...others } = separated.data;
  const HostConfig = { ...config.HostConfig, PortBindings: portBindings };
  return { ...others, config: { ...config, HostConfig } };
}
