/** Finds and creates users of an image, without running the image's programs. */
import {
  AppError,
  isAppError,
  type Archives,
  type GuestAccess,
  type GuestUser,
} from "../../../domain/index.ts";

const FIRST_ID = 1_000;
const ROOT = { user: "" };

async function readText(access: GuestAccess, path: string): Promise<string | undefined> {
  try {
    const parts: Uint8Array[] = [];
    for await (const part of await access.read(path)) parts.push(part);
    return Buffer.concat(parts).toString();
  } catch (error) {
    if (isAppError(error, "file_not_found")) return undefined;
    throw error;
  }
}

async function* encodeText(text: string): AsyncGenerator<Uint8Array> {
  yield Buffer.from(text);
}

const withLine = (text: string, line: string): string =>
  `${text === "" || text.endsWith("\n") ? text : `${text}\n`}${line}\n`;

const exists = (access: GuestAccess, path: string): Promise<boolean> =>
  access.stat(path).then(
    () => true,
    () => false,
  );

export interface CopyOwner {
  readonly name: string;
  /** The step names the owner itself, and does not take the stage's user. */
  readonly isExplicit: boolean;
}

/** @throws AppError invalid_request when the image does not know the user */
export async function findOwner(
  access: GuestAccess,
  { name, isExplicit }: CopyOwner,
): Promise<Pick<GuestUser, "uid" | "gid">> {
  const { uid, gid, name: known } = (await access.accounts()).find(name);
  // Container engines give a bare number to the group as well.
  const isNumber = (isExplicit || known === "") && /^\d+$/.test(name.trim());
  return { uid, gid: isNumber ? uid : gid };
}

/** Copies what the image gives to new users. */
async function fillHome(
  access: GuestAccess,
  archives: Archives,
  { home, uid, gid }: GuestUser,
): Promise<void> {
  if (!(await exists(access, "/etc/skel"))) return;
  const rename = (name: string) => name.replace(/^skel\/?/, "");
  const files = archives.change(await access.pack("/etc/skel"), (entry) => {
    const name = rename(entry.name);
    const linkName = entry.kind === "hardlink" ? rename(entry.linkName) : entry.linkName;
    return name === "" ? undefined : { ...entry, name, linkName, uid, gid };
  });
  await access.unpack(home, files, { keepOwners: true });
}

/**
 * Creates the user unless the image has it: with a home, the best shell of the image, no password,
 * and all rights of sudo if there is sudo.
 */
export async function ensureUser(
  access: GuestAccess,
  archives: Archives,
  name: string,
): Promise<void> {
  const passwd = (await readText(access, "/etc/passwd")) ?? "";
  const group = (await readText(access, "/etc/group")) ?? "";
  const rows = passwd.split("\n").map((line) => line.split(":"));
  if (/^\d+(:|$)/.test(name) || rows.some(([known]) => known === name)) return;
  if (!/^[A-Za-z_][\w.-]*$/.test(name)) {
    throw new AppError("invalid_request", `${JSON.stringify(name)} is no name for a user`);
  }
  const groups = group.split("\n").map((line) => line.split(":"));
  const used = new Set([...rows, ...groups].map(([, , id]) => Number(id)));
  let id = FIRST_ID;
  while (used.has(id)) id++;
  const home = `/home/${name}`;
  const shell = (await exists(access, "/bin/bash")) ? "/bin/bash" : "/bin/sh";
  const shadow = await readText(access, "/etc/shadow");
  const mark = shadow === undefined ? "*" : "x";
  const line = `${name}:${mark}:${id}:${id}::${home}:${shell}`;
  await access.write("/etc/passwd", encodeText(withLine(passwd, line)), ROOT);
  await access.write("/etc/group", encodeText(withLine(group, `${name}:x:${id}:`)), ROOT);
  if (shadow !== undefined) {
    await access.write(
      "/etc/shadow",
      encodeText(withLine(shadow, `${name}:*:19000:0:99999:7:::`)),
      ROOT,
    );
  }
  if (await exists(access, "/etc/sudoers.d")) {
    const rule = `${name} ALL=(ALL:ALL) NOPASSWD: ALL\n`;
    await access.write(`/etc/sudoers.d/${name}`, encodeText(rule), ROOT);
  }
  if (await exists(access, "/home")) await access.folders.make(home, { user: `${id}:${id}` });
  else {
    await access.folders.make("/home", ROOT);
    await access.folders.make(home, { user: `${id}:${id}` });
  }
  await fillHome(access, archives, { name, uid: id, gid: id, groups: [], home });
}
