import { describe, expect, it } from "vitest";
import {
  callerHeader,
  parseForwardedCaller,
} from "../../../../src/daemon/http/kit/forwarded-caller.ts";
import {
  accessTokenRecord,
  createProjectSchema,
  isListedServer,
  lineKey,
  parseAccessToken,
  parseWebhook,
  webhookRecord,
  whyRefusedAddress,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";

const made = { created_at: "2026-01-02T03:04:05.000Z", created_by: "socket" };

describe("the released forms of a project's data", () => {
  it("have tokens and webhooks in fields of their own", () => {
    const token = {
      ...made,
      token_id: "1",
      name: "ci",
      role: "write",
      secret_sha256: "ab",
    } as const;
    const ofProject = accessTokenRecord({ ...token, project: "acme" });
    expect(accessTokenRecord(token)).toHaveProperty("access_token");
    expect(ofProject).not.toHaveProperty("access_token");
    expect(parseAccessToken(ofProject)?.project).toBe("acme");

    const settings = { url: "https://example.com", secret: "s", events: ["*"], attempts: 1 };
    const hook = { ...made, ...settings, webhook_id: "1", name: "acme/ci", revision: 1 };
    expect(webhookRecord({ ...hook, project: "acme" })).not.toHaveProperty("webhook");
    expect(parseWebhook(webhookRecord({ ...hook, project: "acme" }))?.project).toBe("acme");
  });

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
