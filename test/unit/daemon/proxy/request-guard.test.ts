/** Decides about requests without sending any: only `localhost` is ever looked up. */
import { expect, test } from "vitest";
import { type Limits, guardRequest } from "../../../../src/daemon/proxy/request-guard.ts";
import { listBindingRules } from "../../../../src/daemon/proxy/request-rules.ts";
import { type NetworkConfig, errorText, parseHttpRule } from "../../../../src/domain/index.ts";
import { lookUpAddresses } from "../../../../src/system/tcp.ts";

const node = (...deny: string[]): Limits["node"] => ({
  guest_network: "auto",
  guest_network_deny: deny,
});
const ISOLATED = { ...node(), guest_network: "isolated" } as const;
const closed = (...allow_out: string[]) => ({ allow_internet_access: false, allow_out });
const acme = (network?: NetworkConfig, ...private_addresses: string[]) => ({
  reach: { name: "acme", network, private_addresses },
});
const http = (...texts: string[]) => ({
  rules: { http: texts.map((text) => parseHttpRule(text)) },
});
const DENIED = { node: node("11.0.0.0/24", "11.1.0.1:8443") };

const guard = (limits: Partial<Limits>, url: string) =>
  guardRequest({ node: node(), ...limits }, { url: new URL(url), method: "GET", usesProxy: false });

test.each<[string, Partial<Limits>, string | undefined]>([
  ["https://11.0.0.1", DENIED, undefined],
  ["https://11.0.0.1", { node: ISOLATED }, undefined],
  ["https://11.0.1.1", { ...DENIED, ...acme() }, undefined],
  ["https://11.0.0.1", { ...DENIED, ...acme() }, "acme --allow-address 11.0.0.1:443"],
  ["https://[::ffff:11.0.0.1]", { ...DENIED, ...acme() }, "guest_network_deny"],
  ["https://[64:ff9b::b00:1]", { ...DENIED, ...acme() }, "guest_network_deny"],
  ["https://[2002:b00:1::1]", { ...DENIED, ...acme() }, "guest_network_deny"],
  ["https://11.1.0.1", { ...DENIED, ...acme() }, undefined],
  ["https://11.1.0.1:8443", { ...DENIED, ...acme() }, "guest_network_deny"],
  ["https://11.0.0.1", { ...DENIED, ...acme(closed("11.0.0.1")) }, "guest_network_deny"],
  ["https://11.0.0.1", { ...DENIED, ...acme(closed(), "11.0.0.1:443") }, undefined],
  ["https://11.0.0.1", { ...DENIED, ...acme(closed(), "11.0.0.0/24") }, undefined],
  ["https://11.0.0.1", { ...DENIED, ...acme(closed(), "11.0.0.0/8") }, "guest_network_deny"],
  ["https://11.0.0.1", { ...DENIED, ...acme(undefined), mirror: "11.0.0.1" }, "guest_network_deny"],
  ["https://a.test", { node: ISOLATED, ...acme() }, "isolated"],
  ["https://a.test", { node: ISOLATED, ...acme(closed(), "a.test") }, undefined],
  ["https://11.0.0.1", acme({ deny_out: ["11.0.0.0/24"] }), "rules of project acme"],
  ["https://[2600::1]", acme(closed("11.0.0.1")), "--allow-address [2600::1]:443"],
  ["https://b.a.test.", acme(closed("*.a.test")), undefined],
  ["https://b.test", acme(closed("*.a.test", "11.0.0.1")), "--allow-address b.test:443"],
  ["https://10.0.0.1", acme(closed("10.0.0.1")), "has a private address"],
  ["https://10.0.0.1", { ...acme(), mirror: "10.0.0.1" }, undefined],
  ["https://10.0.0.1", { ...acme(closed()), mirror: "10.0.0.1" }, "rules of project acme"],
  ["https://10.0.0.1", { rules: {} }, undefined],
  ["https://11.0.0.1", { ...DENIED, rules: {} }, "templatecenter pull"],
  ["https://a.test", { rules: { allow_out: ["a.test"] } }, undefined],
  ["https://b.test", { rules: { allow_out: ["a.test"] } }, "--allow-out b.test"],
  ["https://b.test", { ...acme(undefined, "b.test"), rules: { allow_out: [] } }, "--allow-out"],
  ["https://a.test/v2/", http("allow GET a.test/v2/*", "deny *"), undefined],
  ["https://a.test/v2/", http("allow GET a.test/v1/*", "deny *"), "allow GET,HEAD a.test"],
  ["https://a.test./v2/", http("deny a.test"), "HTTP rule"],
  ["https://a.test/v2/", http("deny POST *"), undefined],
])("%s under %j is refused with: %s", async (url, limits, text) => {
  const refusal = await guard(limits, url).then(() => undefined, errorText);
  expect(refusal).toEqual(text && expect.stringContaining(text));
});

test("a connection's lookup applies the rules to the addresses and the port", async () => {
  const limits = { node: node("127.0.0.1:81"), ...acme(undefined, "127.0.0.0/8", "::1") };
  const lookUp = async (url: string) => lookUpAddresses("localhost", await guard(limits, url));
  await expect(lookUp("http://localhost:81")).rejects.toThrow("--allow-address localhost:81");
  expect(await lookUp("http://localhost")).toContain("127.0.0.1");
});

test.each<[Partial<Limits>, boolean]>([
  [{ ...DENIED, ...acme() }, false],
  [{ node: node("10.0.0.0/8"), ...acme() }, true],
  [acme({ deny_out: ["11.0.0.1"] }), false],
  [acme(closed("a.test")), true],
])("under %j, a name that only the proxy resolves passes: %s", (limits, isAllowed) => {
  const origin = { scheme: "https", host: "a.test", port: 443 } as const;
  const sets = listBindingRules({ node: node(), ...limits, isListed: false }, origin);
  expect(sets.map((set) => set.allowsUnresolved())).toEqual([isAllowed]);
});
