import { describe, expect, it } from "vitest";
import {
  callerHeader,
  parseForwardedCaller,
} from "../../../../src/daemon/http/kit/forwarded-caller.ts";
import {
  createProjectSchema,
  isListedServer,
  lineKey,
  whyRefusedAddress,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";

describe("the released forms of a project's data", () => {
  it("have no plain role in a forwarded caller", () => {
    const caller = { actor: "token:ci", role: "write", project: "acme" } as const;
    const header = callerHeader({ caller, from: "10.0.0.9", via: "a" });
    expect(JSON.parse(Buffer.from(header, "base64url").toString())).not.toHaveProperty("role");
    expect(parseForwardedCaller(header).caller).toEqual(caller);
  });
});

describe("the addresses of a project's requests", () => {
  const reach = { name: "acme", private_addresses: ["10.1.0.0/16", "Mirror.lan:443"] };

  it.each([
    ["127.0.0.1", "loopback"],
    ["0.0.0.0", "loopback"],
    ["[::ffff:7f00:1]", "loopback"],
    ["169.254.10.10", "link-local"],
    ["10.2.0.1", "private"],
    ["fd00::1", "private"],
  ])("exclude %s, which is %s", (address, kind) => {
    expect(whyRefusedAddress(reach, address)).toContain(`has a ${kind} address`);
  });

  it("include public ones, and what the operator has listed", () => {
    expect(["93.184.215.14", "10.1.2.3"].map((one) => whyRefusedAddress(reach, one))).toEqual([
      undefined,
      undefined,
    ]);
    const urls = ["https://mirror.lan/v2", "http://mirror.lan/v2", "https://mirror.lan:8443"];
    expect(urls.map((url) => isListedServer(reach, new URL(url)))).toEqual([true, false, false]);
  });

  it("are refused in a setting that is no server and no network", () => {
    const parse = (address: string) =>
      createProjectSchema.safeParse({ name: "acme", private_addresses: [address] }).success;
    expect(["http://mirror.lan", "10.0.0.0/33", ""].filter(parse)).toEqual([]);
  });
});

it("keeps the last builds of a name for each project", () => {
  const keys = [undefined, "a", "b"].map((project) =>
    lineKey({ display_name: "web", project } as TemplateRecord),
  );
  expect(new Set(keys).size).toBe(3);
});
