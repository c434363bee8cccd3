/** Guests' plain HTTP through an upstream proxy, and names that only the node's proxy resolves. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { createAddressCheck, findNameRefusal } from "../../src/daemon/proxy/address-rules.ts";
import { LOCAL_DOMAINS, type GuestNetwork, type NodeNetwork } from "../../src/domain/index.ts";
import { LOGIN, startCompanyProxy } from "../support/company-proxy.ts";
import { useProxy } from "./proxy-setup.ts";

const { policy, plainPort, change, redirect } = await useProxy();
const HOST = `localhost:${plainPort}`;
const GET = `GET /a?b HTTP/1.1\r\nHost: ${HOST}\r\n`;
const LAST = "Connection: close\r\n\r\n";

/** Gives the sandbox a proxy of its own, since the node's takes only public addresses. */
async function useUpstream(withLogin = true) {
  const proxy = await startCompanyProxy(plainPort);
  const url = withLogin ? proxy.url : `http://${proxy.host}`;
  const node = { ...policy.node, allow: [...policy.node.allow, proxy.host] };
  await change({ proxy: { url }, node, secrets: [] });
  return proxy;
}

async function exchange(request: string, port = plainPort): Promise<string> {
  const socket = await redirect(port);
  socket.write(request);
  return text(socket);
}

test("each plain request goes to the proxy with its whole URL, but only for the allowed server", async () => {
  const proxy = await useUpstream();
  const other = "GET / HTTP/1.1\r\nHost: other.test\r\n";
  const responses = await exchange(`${GET}\r\n${GET}Upgrade: h2c\r\n\r\n${other}${LAST}`);
  expect(responses.match(/(?<=HTTP\/1.1 )\d+/g)).toEqual(["200", "200", "403"]);
  expect(proxy.requests).toEqual([`GET http://${HOST}/a?b`, `GET http://${HOST}/a?b`]);
});

test("another protocol, and a request that names another server, take a tunnel", async () => {
  const proxy = await useUpstream();
  await exchange(`${GET}Upgrade: tcp\r\n${LAST}`);
  await exchange(`GET / HTTP/1.1\r\nHost: 11.0.0.9\r\n${LAST}`);
  expect(proxy.requests).toEqual(Array(2).fill(`CONNECT 127.0.0.1:${plainPort}`));
});

test("the proxy's error page does not show its login, and a missing login is explained", async () => {
  const proxy = await useUpstream();
  proxy.status = 503;
  const page = await exchange(GET + LAST);
  expect(page).toMatch(/^HTTP\/1.1 503.*Basic \*{8}.*Basic%20\*{8}/s);
  expect(page).not.toContain(btoa(LOGIN).slice(4, 12));
  await useUpstream(false);
  expect(await exchange(GET + LAST)).toMatch(/^HTTP\/1.1 502.*demands a login/s);
});

test("a connection with HTTP rules follows a change of the proxy", async () => {
  const first = await useUpstream();
  await change({ rules: [{ action: "allow", host: HOST }] });
  const socket = await redirect(plainPort);
  socket.write(`${GET}\r\n`);
  await once(socket, "data");
  const second = await useUpstream();
  socket.write(GET + LAST);
  await text(socket);
  expect([first.requests.length, second.requests.length]).toEqual([1, 1]);
});

test("a sandbox's own proxy must pass the rules of its project, also after their change", async () => {
  const proxy = await useUpstream();
  const loopback = { allowOut: [], denyOut: ["10.0.2.2"] };
  await change({ network: loopback });
  // The filter, which these tests lack, has judged the destination. Only the proxy is left to judge.
  const request = "GET / HTTP/1.1\r\nHost: 10.0.2.2\r\nUpgrade: tcp\r\n";
  const socket = await redirect(plainPort);
  socket.write(`${request}\r\n`);
  await once(socket, "data");
  const closed = once(socket, "close");
  await change({ network: { allowOut: [], denyOut: [], project: loopback } });
  // The server itself would end an idle connection after some time.
  socket.write(request + LAST);
  socket.once("data", () => socket.destroy(new Error("the connection is still in use")));
  await closed.catch((error: unknown) => expect(error).toHaveProperty("syscall"));
  expect(await exchange(request + LAST)).toContain(`the project or the sandbox deny ${proxy.host}`);
  expect(proxy.requests).toHaveLength(1);
});

test("with a rule that denies, a guest cannot use the node's proxy under any of its names", async () => {
  const proxy = await startCompanyProxy(plainPort);
  const port = Number(proxy.host.split(":")[1]);
  await change({ node: { ...policy.node, knownProxies: [{ host: "localhost", port }] } });
  const tunnel = () => exchange("CONNECT denied.test:443 HTTP/1.1\r\n\r\n", port);
  expect(await tunnel()).toContain("407");
  await change({ rules: [{ action: "deny", host: "denied.test" }] });
  expect(await tunnel()).toMatch(/^HTTP\/1.1 403.*cannot use its proxy itself/s);
  expect(proxy.requests).toHaveLength(1);
});

const NODE: NodeNetwork = { mode: "internet", allow: [], deny: [], hosts: ["11.0.0.9"] };
const only = (...allowOut: string[]): GuestNetwork => ({ allowOut, denyOut: ["0.0.0.0/0"] });
const without = (...denyOut: string[]): GuestNetwork => ({ allowOut: [], denyOut });

test.each<[string, Partial<NodeNetwork>, GuestNetwork | undefined, string]>([
  ["a.test:443", {}, undefined, "allowed"],
  ["a.test:80", { deny: ["10.1.0.0/16", "11.0.0.1:22"] }, without("192.168.0.0/16"), "allowed"],
  ["a.test:443", { attached: ["11.0.1.0/24"] }, undefined, "allowed"],
  ["x.a.test:443", {}, only("*.a.test"), "allowed"],
  [
    "a.test:443",
    {},
    only("*.a.test", "11.0.0.0/8"),
    "rules of the node, the project or the sandbox deny",
  ],
  ["a.test:443", {}, { ...only("a.test"), inherited: [only("b.test")] }, "sandbox deny"],
  ["a.test:443", {}, { ...only("a.test"), project: only("b.test") }, "sandbox deny"],
  ["a.test:443", { mode: "isolated" }, undefined, "sandbox deny"],
  ["a.test:443", {}, without("11.0.0.1"), "rules that deny public addresses"],
  ["a.test:443", { deny: ["11.0.0.1"] }, only("a.test"), "rules that deny public addresses"],
  ["a.test:8080", {}, only("a.test"), 'add "a.test:8080" to guest_network_allow'],
  ["a.test:8080", { allow: ["a.test:8080"] }, undefined, "allowed"],
  ["a.test:8080", { mode: "open" }, undefined, "allowed"],
  ["wiki:80", {}, undefined, "guest_network_allow"],
  ["wiki.corp:443", {}, undefined, "guest_network_allow"],
])("%s without an address, with %j and %j: %s", (target, node, guest, expected) => {
  const [name = "", port] = target.split(":");
  const refusal = findNameRefusal({ ...NODE, ...node }, guest, name, Number(port));
  expect(refusal ?? "allowed").toContain(expected);
});

test("the proxy refuses the host's attached networks, unless the node allows them", () => {
  const addresses = ["11.0.1.7", "64:ff9b::11.0.1.7", "2a00:1::7", "11.0.2.7"];
  const listAllowed = (node: Partial<NodeNetwork>) => {
    const attached = ["11.0.1.2/24", "2a00:1::/64"];
    const isAllowed = createAddressCheck({ ...NODE, attached, ...node }, undefined);
    return addresses.filter((address) => isAllowed({ address, port: 443 }));
  };
  expect(listAllowed({})).toEqual(["11.0.2.7"]);
  expect(listAllowed({ allow: ["11.0.0.0/8", "[2a00:1::7]:443"] })).toEqual(addresses);
  expect(listAllowed({ mode: "open" })).toEqual(addresses);
});

test("the filter and the proxy take the same domains for local ones", () => {
  const path = new URL("../../native/host/netfilter/name-fallback.c", import.meta.url);
  const list = /local_domains\[\] = \{(.*?)\}/s.exec(readFileSync(path, "utf8"))?.[1];
  expect(list?.match(/\w+/g)).toEqual(LOCAL_DOMAINS);
});
