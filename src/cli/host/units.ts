/** `templatecenter install-units`: copies the service's files to where systemd looks for them. */
import type { Command } from "commander";
import type { CliIo } from "../../client/api/io.ts";
import { json } from "../kit/table.ts";

interface Flags {
  readonly prefix: string;
  readonly configDir: string;
  readonly cubemastercli?: boolean;
  readonly remove?: boolean;
  readonly json?: boolean;
}

/** @param called path by which the program was called */
export function registerUnits(program: Command, io: CliIo, called: string): void {
  const own = { called, path: io.env["PATH"] ?? "" };
  program
    .command("install-units")
    .description("install the systemd unit and its files, and print the commands to run next")
    .option("--prefix <dir>", "units are written below its folder lib", "/usr/local")
    .option("--config-dir <dir>", "folder for the example configuration", "/etc/templatecenter")
    .option(
      "--cubemastercli",
      "also link the program under this name, for scripts written for CubeSandbox",
    )
    .option("--remove", "remove these files and the link; configuration and data stay")
    .option("--json", "print JSON")
    .action(async (flags: Flags) => {
      if (flags.remove === true) return remove(io, flags, own);
      const { installUnits } = await import("../../daemon/host/units.ts");
      const { linkOldName } = await import("../../daemon/host/old-name.ts");
      // First, because it refuses when there is a file of that name.
      const linked = flags.cubemastercli === true ? await linkOldName(own) : undefined;
      const units = await installUnits(flags);
      const links = linked === undefined ? [] : [linked.link];
      const done = {
        written: [...units.written, ...(linked?.isNew === true ? links : [])],
        kept: [...units.kept, ...(linked?.isNew === false ? links : [])],
        next: [...(linked?.next ?? []), ...units.next],
      };
      if (flags.json === true) return io.out(json(done));
      for (const path of done.written) io.out(`wrote ${path}\n`);
      for (const path of done.kept) io.out(`kept ${path}\n`);
      io.err(["next, as root:\n", done.next.map((line) => `  ${line}\n`)]);
      io.err("to complete commands in your shell, see: templatecenter completion --help\n");
    });
}

async function remove(
  io: CliIo,
  flags: Flags,
  own: { readonly called: string; readonly path: string },
): Promise<void> {
  const { removeUnits } = await import("../../daemon/host/units.ts");
  const { unlinkOldName } = await import("../../daemon/host/old-name.ts");
  const link = await unlinkOldName(own);
  const units = await removeUnits(flags);
  const done = { ...units, removed: [...units.removed, ...(link === undefined ? [] : [link])] };
  if (flags.json === true) return io.out(json(done));
  for (const path of done.removed) io.out(`removed ${path}\n`);
  for (const path of done.kept) io.out(`kept ${path}\n`);
  if (done.removed.length === 0) return io.err("nothing was installed there\n");
  io.err(["next, as root:\n", done.next.map((line) => `  ${line}\n`)]);
}
