/** `--platform`, which scripts pass to docker. Sandboxes have only one platform. */
import { InvalidArgumentError, type Command } from "commander";

export function parsePlatform(text: string): string {
  if (/^(linux|(linux\/)?(amd64|x86[_-]64)(\/v1)?)$/i.test(text)) return text;
  throw new InvalidArgumentError("sandboxes run only linux/amd64.");
}

export const withPlatform = (command: Command): Command =>
  command.option("--platform <platform>", "only linux/amd64 is possible", parsePlatform);
