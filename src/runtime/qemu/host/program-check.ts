/** Checks that the host's QEMU can be run, and has the machine type of our guests. */
import { execa } from "execa";
import { AppError, describeArchitecture } from "../../../domain/index.ts";
import { adviseOnQemu, readOsRelease } from "../../../system/package-advice.ts";

/**
 * @returns the version of QEMU
 * @throws AppError driver_unavailable, with advice for this distribution
 */
export async function checkProgram(program: string, architecture: string): Promise<string> {
  const run = (...args: string[]) => execa(program, args, { reject: false, timeout: 10_000 });
  const toError = async (what: string) =>
    new AppError(
      "driver_unavailable",
      `${program} ${what}: ${adviseOnQemu(await readOsRelease(), architecture)}`,
    );
  const [about, machines] = await Promise.all([run("--version"), run("-machine", "help")]);
  const version = /version (\S+)/.exec(about.stdout)?.[1];
  if (about.failed || version === undefined) throw await toError("cannot be run");
  const { machine } = describeArchitecture(architecture);
  // A listing that has failed, as on an overloaded host, proves nothing.
  if (!machines.failed && !machines.stdout.includes(`\n${machine} `))
    throw await toError(`${version} lacks the machine type ${machine}`);
  return version;
}
