/** `templatecenter guest`: the kernel and initramfs that guests boot. */
import { dirname, resolve } from "node:path";
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import type { Log } from "../../domain/index.ts";
import { daemonDataDir, namedDataDir, userDataDir } from "../../system/data-folder.ts";
import type { GuestAssets } from "../../runtime/guest/guest-assets.ts";
import { SYSTEM_GUEST_DIR, defaultGuestDir } from "../../daemon/host/guest-folder.ts";
import type { CliIo } from "../../client/api/io.ts";
import { platformOption } from "../kit/shared-flags.ts";
import { json, lines } from "../kit/table.ts";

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
  const show = (assets: GuestAssets, isJson: boolean | undefined) => {
    const info = { dir: dirname(assets.kernel), ...assets.versions };
    io.out(isJson === true ? json(info) : lines(Object.entries(info)));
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
