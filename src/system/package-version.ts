/** Asks the distribution which package has a file. Its version also tells of backported fixes. */
import { execa } from "execa";

/** Blank if the program is missing or fails. */
async function query(program: string, ...args: string[]): Promise<string> {
  const options = { reject: false, timeout: 10_000, env: { LC_ALL: "C" } };
  const { failed, stdout } = await execa(program, args, options);
  return failed ? "" : stdout.trim();
}

async function queryDpkg(path: string): Promise<string> {
  const name = /^(\S+): /m.exec(await query("dpkg-query", "-S", path))?.[1];
  return name === undefined ? "" : query("dpkg-query", "-Wf", "${Package} ${Version}", name);
}

/** @returns name and version, such as `libslirp0 4.7.0-1`; undefined for a file of no package */
export const findPackageVersion = async (path: string): Promise<string | undefined> =>
  (await queryDpkg(path)) ||
  (await query("rpm", "-qf", "--queryformat", "%{NAME} %{VERSION}-%{RELEASE}", path)) ||
  / is owned by (.*)/.exec(await query("pacman", "-Qo", path))?.[1];
