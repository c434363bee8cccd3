/** Reads docker's name of a platform. */
import { InvalidArgumentError } from "commander";
import { PLATFORM_DETAIL, parseArchitecture } from "../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";

/** Returns the architecture. As for docker, `linux` alone means that of this host. */
export function parsePlatform(text: string): string {
  const architecture = /^linux$/i.test(text) ? HOST_ARCHITECTURE : parseArchitecture(text);
  if (architecture !== undefined) return architecture;
  throw new InvalidArgumentError(`the platform ${PLATFORM_DETAIL}.`);
}
