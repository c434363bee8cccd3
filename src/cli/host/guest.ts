/** `templatecenter guest`: the kernel and initramfs that guests boot, and their saved memory. */
import { dirname, resolve } from "node:path";
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import type { Log } from "../../domain/index.ts";
import {
  commandDataDir,
  daemonDataDir,
  namedDataDir,
  userDataDir,
} from "../../system/data-folder.ts";
import type { GuestAssets } from "../../runtime/guest/guest-assets.ts";
import { SYSTEM_GUEST_DIR, defaultGuestDir } from "../../daemon/host/guest-folder.ts";
import type { CliIo } from "../../client/api/io.ts";
import { platformOption } from "../kit/platform-flag.ts";

interface InstallFlags {
  kernel?: string;
  modules?: string;
  refresh?: boolean;
  busybox?: string;
  platform?: string;
  json?: boolean;
}

const path = (text: string): string => resolve(text);

export function registerGuest(program: Command, io: CliIo): void {
  const guest = program
    .command("guest")
    .description("install and show the guest's kernel and initramfs");
  const namedDir = (command: Command) =>
    namedDataDir(io.env, command.optsWithGlobals<{ dataDir?: string }>().dataDir);
  /** Finds the folder that a daemon with these options would use. */
  const guestDir = (command: Command): string => {
    const given = command.opts<{ dir?: string }>().dir ?? io.env["TEMPLATECENTER_GUEST_DIR"];
    return resolve(given ?? defaultGuestDir(namedDir(command) ?? daemonDataDir(io.env)));
  };
  const show = (assets: GuestAssets, json: boolean | undefined) => {
    const info = { dir: dirname(assets.kernel), ...assets.versions };
    io.out(
      json === true
        ? `${JSON.stringify(info, null, 2)}\n`
        : Object.entries(info)
            .map(([key, value]) => `${key}: ${value}\n`)
            .join(""),
    );
  };
  guest
    .command("install")
    .description("build the guest's kernel and initramfs")
    .addHelpText(
      "after",
      "\nThey come from the small kernel of Debian or Ubuntu, which is not installed on this host," +
        "\nor else from the kernel that this host runs.",
    )
    .option("--dir <dir>", `where to put them (default ${SYSTEM_GUEST_DIR}, or in --data-dir)`)
    .option("--kernel <file>", "use this kernel image instead", path)
    .option("--modules <dir>", "folder with the modules of --kernel, as in /lib/modules", path)
    .option("--busybox <file>", "use this static busybox instead", path)
    .addOption(
      platformOption("of the guests (default: this host's); others go to DIR-ARCHITECTURE"),
    )
    .option("--config <file>", "the daemon's configuration, for its proxy and ca_file")
    .option("--refresh", "build them again, for example with a newer kernel")
    .option("--json", "print JSON")
    .action(async (options: InstallFlags, command: Command) => {
      const { kernel: image, modules, refresh = false } = options;
      if ((image === undefined) !== (modules === undefined)) {
        throw new AppError("invalid_request", "--kernel and --modules belong together");
      }
      const dir = guestDir(command);
      if (dirname(dir) === userDataDir(io.env)) {
        const { createDataFolder } = await import("../../daemon/host/create-data-folder.ts");
        await createDataFolder(dirname(dir), io.env);
      }
      const { installGuestAssets } = await import("../../runtime/guest/guest-assets.ts");
      const own =
        image === undefined || modules === undefined ? {} : { kernel: { image, modules } };
      const deps = {
        dir,
        log: talk(io),
        signal: io.interrupted,
        refresh,
        ...own,
        readAccess: async () =>
          (await import("./apt-settings.ts")).readAptAccess(command, io, talk(io)),
        busybox: options.busybox,
        architecture: options.platform,
      };
      show(await installGuestAssets(deps), options.json);
    });
  const convertData =
    (name: "expandAll" | "flattenAll" | "unpackAll") => async (_: object, command: Command) => {
      const dataDir = namedDir(command) ?? commandDataDir(io.env);
      const { expandAll, flattenAll, unpackAll } = await import("./whole-files.ts");
      await { expandAll, flattenAll, unpackAll }[name](resolve(dataDir), io);
    };
  guest
    .command("expand-memory")
    .description("turn memory layers into full files, while the daemon is stopped")
    .addHelpText(
      "after",
      "\nStop the daemon first. Prints the folder of each snapshot and paused sandbox that it has" +
        "\nchanged. Each of them then takes as much disk as its guest has used memory.",
    )
    .action(convertData("expandAll"));
  guest
    .command("flatten-disks")
    .description("turn disk layers into one file for each disk, while the daemon is stopped")
    .addHelpText(
      "after",
      "\nPause or stop the sandboxes, and stop the daemon first. Prints each disk that it has" +
        "\nchanged. Snapshots and forks then no longer share the space of their disks.",
    )
    .action(convertData("flattenAll"));
  guest
    .command("unpack-images")
    .description("turn the images in the chunk store into whole files, while the daemon is stopped")
    .addHelpText(
      "after",
      "\nStop the daemon first. Prints the folder of each image that it has changed. Images then no" +
        "\nlonger share their space, until the daemon starts and packs them again.",
    )
    .action(convertData("unpackAll"));
  guest
    .command("info")
    .description("show what is installed")
    .addOption(platformOption("of the guests (default: this host's)"))
    .option("--dir <dir>", `where (default ${SYSTEM_GUEST_DIR}, or in --data-dir)`)
    .option("--json", "print JSON")
    .action(async (options: InstallFlags, command: Command) => {
      const dir = guestDir(command);
      const { readGuestAssets } = await import("../../runtime/guest/guest-assets.ts");
      show(await readGuestAssets(dir, options.platform), options.json);
    });
}

/** Prints the steps to standard error. */
const talk = (io: CliIo): Log => {
  const say = (message: string, fields: Record<string, unknown> = {}) =>
    io.err(`${message} ${Object.keys(fields).length === 0 ? "" : JSON.stringify(fields)}\n`);
  return { debug: say, info: say, warn: say, error: say, child: () => talk(io) };
};
