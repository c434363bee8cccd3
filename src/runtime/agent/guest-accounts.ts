/** The users and groups of a guest, by its own /etc/passwd and /etc/group. */
import { type GuestAccounts, findUser } from "../../domain/index.ts";
import { readText } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";

/** Names by number. Of several names the first one counts. */
function parseNames(text: string): ReadonlyMap<string, string> {
  const names = new Map<string, string>();
  for (const line of text.split("\n")) {
    const [name = "", , number = ""] = line.trim().split(":");
    if (name !== "" && !names.has(number)) names.set(number, name);
  }
  return names;
}

export interface AccountFiles {
  readonly passwd: string;
  readonly group: string;
}

export async function readAccountFiles(connection: AgentConnection): Promise<AccountFiles> {
  const [passwd, group] = await Promise.all([
    readText(connection, "/etc/passwd"),
    readText(connection, "/etc/group"),
  ]);
  return { passwd, group };
}

export function parseAccounts({ passwd, group }: AccountFiles): GuestAccounts {
  const [users, groups] = [parseNames(passwd), parseNames(group)];
  return {
    find: (wanted) => findUser(wanted, passwd, group),
    userName: (uid) => users.get(String(uid)) ?? String(uid),
    groupName: (gid) => groups.get(String(gid)) ?? String(gid),
  };
}
