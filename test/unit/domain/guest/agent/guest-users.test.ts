import { describe, expect, test } from "vitest";
import { findUser } from "../../../../../src/domain/guest/agent/guest-users.ts";

const PASSWD = [
  "root:x:0:0:root:/root:/bin/sh",
  "# a comment",
  "broken line",
  "app:x:1000:1001:An app:/home/app:/bin/sh\r",
  "1234:x:5:5::/named-by-number:/bin/sh",
].join("\n");
const GROUP = "root:x:0:\nstaff:x:50:app,other\napp:x:1001:\nwheel:x:10:root,app\n";
const find = (wanted: string) => findUser(wanted, PASSWD, GROUP);

describe("a user of an image", () => {
  test("is root without a name", () => {
    const root = { uid: 0, gid: 0, groups: [10], home: "/root", name: "root" };
    expect(find("")).toEqual(root);
    expect(findUser("", "", "")).toEqual({ ...root, groups: [], home: "/", name: "" });
  });

  test("is found by name or number, with its groups and home", () => {
    const app = { uid: 1000, gid: 1001, groups: [50, 10], home: "/home/app", name: "app" };
    expect(find("app")).toEqual(app);
    expect(find("1000")).toEqual(app);
    expect(find("1234")).toMatchObject({ uid: 5, home: "/named-by-number" });
    expect(find("77")).toEqual({ uid: 77, gid: 0, groups: [], home: "/", name: "" });
  });

  test("can have another group, and then only that", () => {
    expect(find("app:staff")).toMatchObject({ uid: 1000, gid: 50, groups: [] });
    expect(find("77:88")).toMatchObject({ uid: 77, gid: 88, groups: [] });
  });

  test("is refused by name if the image does not know it", () => {
    expect(() => find("nobody")).toThrow("no user nobody in /etc/passwd");
    expect(() => find("app:none")).toThrow("no group none in /etc/group");
    expect(() => find("99999999999")).toThrow("no user 99999999999");
  });
});
