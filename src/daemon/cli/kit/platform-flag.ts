/** `--platform`, which chooses the architecture of guests. */
import { InvalidArgumentError, Option } from "commander";
import { PLATFORM_DETAIL, parseArchitecture } from "../../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../host/architecture.ts";

/** Returns the architecture. As for docker, `linux` alone means that of this host. */
export function parsePlatform(text: string): string {
  const architecture = /^linux$/i.test(text) ? HOST_ARCHITECTURE : parseArchitecture(text);
  if (architecture !== undefined) return architecture;
  throw new InvalidArgumentError(`the platform ${PLATFORM_DETAIL}.`);
}

export const platformOption = (meaning: string): Option =>
  new Option("--platform <platform>", `amd64 or arm64: the architecture ${meaning}`).argParser(
    parsePlatform,
  );
