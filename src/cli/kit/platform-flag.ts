/** `--platform`, which chooses the architecture of guests. */
import { Option } from "commander";
import { parsePlatform } from "../../client/sandboxes/platform.ts";

export const platformOption = (meaning: string): Option =>
  new Option("--platform <platform>", `amd64 or arm64: the architecture ${meaning}`).argParser(
    parsePlatform,
  );
