/** Finds users by the image's own /etc/passwd and /etc/group, as container engines do. */
import { AppError } from "../../base/errors.ts";
import type { GuestUser } from "./guest-access.ts";

/** Highest number of a user or group. */
const MAX_ID = 2 ** 32 - 2;

/** Lines of fields separated by colons. Lines without a valid number are skipped. */
const parseRows = (text: string): { name: string; id: number; fields: readonly string[] }[] =>
  text
    .split("\n")
    .map((line) => line.trim().split(":"))
    .map((fields) => ({ name: fields[0] ?? "", id: parseNumber(fields[2] ?? ""), fields }))
    .filter((row): row is typeof row & { id: number } => row.id !== undefined && row.name !== "");

const parseNumber = (text: string): number | undefined =>
  /^\d{1,10}$/.test(text) && Number(text) <= MAX_ID ? Number(text) : undefined;

/**
 * @param wanted `name`, `uid`, `name:group` or `uid:gid`; blank for root
 * @throws AppError invalid_request when the image does not know a name
 */
export function findUser(wanted: string, passwd: string, group: string): GuestUser {
  const [userText = "", groupText = ""] = (wanted.trim() || "0").split(":");
  const id = parseNumber(userText);
  const users = parseRows(passwd);
  const user = users.find(({ name }) => name === userText) ?? users.find((row) => row.id === id);
  if (user === undefined && id === undefined) {
    throw new AppError("invalid_request", `the image has no user ${userText} in /etc/passwd`);
  }
  const uid = user?.id ?? id ?? 0;
  const name = user?.name ?? "";
  const home = user?.fields[5] || "/";
  const all = parseRows(group);
  if (groupText !== "") {
    const gid = all.find((row) => row.name === groupText)?.id ?? parseNumber(groupText);
    if (gid === undefined) {
      throw new AppError("invalid_request", `the image has no group ${groupText} in /etc/group`);
    }
    return { uid, gid, groups: [], home, name };
  }
  const groups = all
    .filter(({ fields }) => name !== "" && (fields[3] ?? "").split(",").includes(name))
    .map((row) => row.id);
  return { uid, gid: parseNumber(user?.fields[3] ?? "") ?? 0, groups, home, name };
}
