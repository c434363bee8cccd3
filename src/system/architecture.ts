/** This machine's architecture. */
import { parseArchitecture } from "../domain/core.ts";

export const HOST_ARCHITECTURE = parseArchitecture(process.arch) ?? process.arch;
