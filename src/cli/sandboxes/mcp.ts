/** `mcp`. The SDK is loaded only when the server runs. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { CliContext } from "../kit/context.ts";
import type { HostFolder } from "../../client/folders/host-folder.ts";
import { type Mount, toHostFolder } from "../../client/sandboxes/mounts.ts";
import { wholeSeconds } from "../kit/quantities.ts";
import { volumeFlag } from "./mount-flag.ts";
import { type PolicyFlags, addPolicyFlags, readPolicy } from "./policy-flags.ts";

const DAY_S = 24 * 3_600;

interface Flags extends PolicyFlags {
  readonly image: string;
  readonly keep?: boolean;
  readonly name?: string;
  readonly volume?: Mount[];
  readonly pauseAfter: number;
  readonly deleteAfter: number;
}

function parseTime(text: string): number {
  const seconds = wholeSeconds(text);
  if (seconds >= 1 && seconds <= 366 * DAY_S) return seconds;
  throw new InvalidArgumentError("must be between a second and a year.");
}

/** The message of `volumeFlag` would offer volumes. */
function folderFlag(text: string, before?: readonly Mount[]): Mount[] {
  try {
    return volumeFlag(text, before);
  } catch {
    throw new InvalidArgumentError("must be FOLDER:/PATH or FOLDER:/PATH:ro, such as ./app:/work.");
  }
}

/** Creates no missing folder: an agent would work in it, and nobody would notice the mistake. */
const toFolders = (mounts: readonly Mount[] = []): HostFolder[] =>
  mounts
    .map((mount) => {
      if (mount.bind !== undefined) return toHostFolder({ ...mount, bind: "existing" });
      throw new InvalidArgumentError(`-v takes no volumes: write ./${mount.name} for a folder.`);
    })
    .map((folder, index, all) => {
      if (folder.path !== "/" && all.findIndex(({ path }) => path === folder.path) === index)
        return folder;
      throw new InvalidArgumentError(`-v cannot mount at ${folder.path}, which is taken.`);
    });

function parseName(name: string): string {
  if (name.length > 0 && name.length <= 256) return name;
  throw new InvalidArgumentError("must have 1 to 256 characters");
}

export function registerMcp(program: Command, context: CliContext): void {
  addPolicyFlags(program.command("mcp"))
    .description("serve sandboxes to an agent, by MCP on standard input and output")
    .option("--image <image|template>", "for sandboxes whose agent names none", "debian:13")
    .option(
      "-v, --volume <folder:path[:ro]>",
      "folder of this machine that each sandbox shares (repeat)",
      folderFlag,
    )
    .option("--keep", "keep its sandboxes and snapshots when the server ends")
    .option(
      "--name <name>",
      "share sandboxes only with servers of this name, also kept ones",
      parseName,
    )
    .addOption(
      new Option("--pause-after <time>", "pause its sandboxes when the server is silent this long")
        .argParser(parseTime)
        .default(600, "10m"),
    )
    .addOption(
      new Option(
        "--delete-after <time>",
        "delete what it has not kept, when paused or unused this long",
      )
        .argParser(parseTime)
        .default(3 * DAY_S, "3d"),
    )
    .action(async (flags: Flags, command: Command) => {
      const folders = toFolders(flags.volume);
      const isImageChosen = command.getOptionValueSource("image") !== "default";
      const { serveMcp } = await import("../../client/mcp/server.ts");
      await context.withLastingClient(command, async (client) => {
        const options = {
          ...flags,
          isImageChosen,
          folders,
          policy: await readPolicy(client, flags),
        };
        await serveMcp(context.io, client, options, program.version() ?? "");
      });
    });
}
